package client

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/internal/timeouts"
	"github.com/onced/onced/internal/warn"
)

// The defaults of a Client.
const (
	// DefaultEndpoint is used if no endpoint is given.
	DefaultEndpoint = "http://127.0.0.1:4747"
	// DefaultNamespace exists in every cluster.
	DefaultNamespace = "default"
	// DefaultBudget limits a call whose context has no deadline.
	DefaultBudget = 10 * time.Second
	// DefaultTryTimeout limits one try at one node.
	DefaultTryTimeout = 5 * time.Second
	// DefaultSettleTimeout limits how long Do waits for the result of a run to be recorded.
	DefaultSettleTimeout = 30 * time.Second
)

type config struct {
	apicall.Config
	endpoints     []string
	namespace     string
	namespaceSet  bool // an option has set the namespace
	holder        string
	settleTimeout time.Duration
	ownTransport  bool
	certificates  pki.Files
	environment   bool
	endpointsSet  bool // endpoints were given, perhaps as an empty list
}

// Option configures a Client. New returns an error if an option is invalid.
type Option func(*config) error

// WithEndpoints adds the base URLs of nodes, such as "http://10.0.0.1:4747". Without a
// scheme, http is used. The first endpoint is preferred, so put the nearest node there.
// The others are used when it cannot be reached. Every node accepts every call. New
// describes when writes go to the leader. An empty list is an error, unless another
// option or the environment names an endpoint.
func WithEndpoints(urls ...string) Option {
	return func(c *config) error {
		c.endpoints, c.endpointsSet = append(c.endpoints, urls...), true
		return nil
	}
}

// WithLineage sets the lineage of the cluster, as onced status shows it. The Client runs
// nothing on a cluster of another lineage, where a settled key would be new. By default,
// or with "", it keeps the first lineage that it sees. "any" turns the check off.
func WithLineage(lineage string) Option {
	return func(c *config) error {
		if c.Lineage = lineage; lineage == "" {
			return nil
		}
		return errorOrNil(idem.CheckLineage(lineage))
	}
}

// WithNamespace sets the namespace of all calls. The default is "default". Without
// this option, New fails if the variable ONCED_NAMESPACE names another namespace.
func WithNamespace(name string) Option {
	return func(c *config) error {
		c.namespace, c.namespaceSet = name, true
		return errorOrNil(idem.CheckNamespace(name))
	}
}

// WithToken sends text as "Authorization: Bearer" with every call, even to discovered
// endpoints. "" means no token. Without TLS the token is sent only to this machine: New
// refuses other endpoints that do not use https.
func WithToken(text string) Option {
	return func(c *config) (err error) {
		c.Token, err = apicall.FixedToken(text)
		return err
	}
}

// WithTokenFile reads the token from a file. The file is read again every few seconds,
// and when a node refuses the token. To rotate the token, replace the file.
func WithTokenFile(path string) Option {
	return func(c *config) (err error) {
		c.Token, err = apicall.TokenFile(path)
		return err
	}
}

// WithHolder sets the text that says who claims a key, 1 to 256 bytes in one line. It
// is in the record of each key that the Client claims, for people to read. The default
// is the host, the process id, the program and its version.
func WithHolder(text string) Option {
	return func(c *config) error {
		c.holder = text
		return errorOrNil(idem.CheckHolder(text))
	}
}

// WithBudget limits how long a call keeps trying, including pauses, if its context has
// no deadline. Otherwise the deadline applies.
func WithBudget(d time.Duration) Option {
	return positiveDurationOption("WithBudget", d, func(c *config) { c.Budget = d })
}

// WithTryTimeout limits one try at one node. After that the next node is tried. With
// several nodes a try gets at most half of the remaining budget, so that one silent
// node cannot use up all of it, unless the node has just said that it is crowded. A try at a
// silent leader ends sooner, as soon as another node names a new leader.
func WithTryTimeout(d time.Duration) Option {
	return positiveDurationOption("WithTryTimeout", d, func(c *config) { c.TryTimeout = d })
}

// WithSettleTimeout limits how long Do waits for the result of a run to be recorded. After
// that a commit or a failure is sent in the background: see Client.Unrecorded.
func WithSettleTimeout(d time.Duration) Option {
	return positiveDurationOption("WithSettleTimeout", d, func(c *config) { c.settleTimeout = d })
}

// WithBackOff sets the pauses between rounds over all nodes. Each pause is random
// between 0 and a limit that starts at first and doubles up to longest (full jitter).
func WithBackOff(first, longest time.Duration) Option {
	return func(c *config) error {
		if first <= 0 || longest < first {
			return newInvalidRequestError(fmt.Sprintf(
				"WithBackOff: the pauses must be positive, and the longest not below the first: got %s and %s",
				first, longest))
		}
		c.FirstPause, c.LongestPause = first, longest
		return nil
	}
}

// WithTransport uses rt instead of the Client's own transport. Close does not close the
// connections of rt. Calls are not batched, because rt may depend on the
// context of each.
func WithTransport(rt http.RoundTripper) Option {
	return func(c *config) error {
		if rt == nil {
			return newInvalidRequestError("WithTransport: the transport is nil")
		}
		c.Transport, c.ownTransport, c.Batch = rt, false, false
		return nil
	}
}

// WithCAFile sets a file with the CA certificates (PEM) that https endpoints must be
// signed by, instead of those of the system. onced init creates it as ca.crt. The file
// may be replaced while the Client is in use.
func WithCAFile(name string) Option {
	return func(c *config) error {
		c.certificates.CA = name
		return nil
	}
}

// WithClientCertificate sets a file with the certificate (PEM) for nodes that ask for
// one. The key is in the same file, or next to it: client.key for client.crt. Both
// files may be replaced while the Client is in use.
func WithClientCertificate(name string) Option {
	return func(c *config) error {
		c.certificates.Cert = name
		return nil
	}
}

// WithoutDiscovery makes the Client use only the given endpoints. New describes
// discovery.
func WithoutDiscovery() Option {
	return func(c *config) error {
		c.Discover = false
		return nil
	}
}

// WithoutBatching sends each call in a request of its own. By default, calls that are
// made while another is under way wait for it, usually at most 10 ms, and share one request.
func WithoutBatching() Option {
	return func(c *config) error {
		c.Batch = false
		return nil
	}
}

// WithLogger sets the logger for failovers, lost leases, unguarded runs and values that
// JSON does not keep. By default each warning goes once to the default logger of slog.
// Tokens are never logged, and a key only if an operator needs it to find an outcome.
func WithLogger(l *slog.Logger) Option {
	return func(c *config) error {
		if l != nil {
			c.Log = l
		}
		return nil
	}
}

func positiveDurationOption(name string, d time.Duration, set func(*config)) Option {
	return func(c *config) error {
		if d <= 0 {
			return newInvalidRequestError(fmt.Sprintf("%s: must be positive, got %s", name, d))
		}
		set(c)
		return nil
	}
}

func newConfig(opts []Option) (*config, error) {
	c := &config{
		namespace: DefaultNamespace, holder: defaultHolder(), settleTimeout: DefaultSettleTimeout, ownTransport: true,
		Config: apicall.Config{
			Budget: timeouts.Of(DefaultBudget), TryTimeout: timeouts.Of(DefaultTryTimeout), FirstPause: 50 * time.Millisecond,
			LongestPause: 2 * time.Second, Discover: true, Batch: true, Log: warn.Default(), ShowSpan: injectTraceHeaders,
		},
	}

	for _, o := range opts {
		if err := o(c); err != nil {
			return nil, err
		}
	}
	if err := c.refuseIgnoredNamespaceEnv(); err != nil {
		return nil, err
	}
	if c.environment {
		if err := c.readEnvironment(); err != nil {
			return nil, err
		}
	}
	c.Token = cmp.Or(c.Token, &apicall.Token{})

	if len(c.endpoints) == 0 {
		if c.endpointsSet {
			return nil, newInvalidRequestError(
				"the list of endpoints is empty: name at least one node, such as " + DefaultEndpoint)
		}
		c.endpoints = []string{DefaultEndpoint}
	}

	if !c.ownTransport {
		if c.certificates != (pki.Files{}) {
			return nil, newInvalidRequestError(
				"WithCAFile, WithClientCertificate: the transport of WithTransport has certificates of its own")
		}
		return c, nil
	}

	certificates, err := pki.Open(c.certificates, nil, c.Log)
	if err != nil {
		return nil, newInvalidRequestError("WithCAFile, WithClientCertificate: " + err.Error())
	}
	c.Connections = apicall.ConnectionShare()
	c.Transport = newTransport(certificates, c.namespace)
	return c, nil
}

// newTransport returns a transport with a short dial timeout, so that an unreachable host
// is left soon. It keeps every idle connection: the Caller limits the requests under way.
func newTransport(certificates *pki.Source, namespace string) *http.Transport {
	t := apicall.NewTransport(certificates, 2*time.Second, pki.NamespaceProtocol(namespace))
	t.TLSHandshakeTimeout = 3 * time.Second
	t.WriteBufferSize = 16 << 10
	t.MaxIdleConns = 0
	t.MaxIdleConnsPerHost = 4 * apicall.ConnectionShare()
	apicall.LimitDials(t)
	t.DisableCompression = true
	return t
}
