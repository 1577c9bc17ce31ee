package cli

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/timeouts"
)

const DefaultEndpoint = "http://127.0.0.1:4747"

// APIClient has the flags of a command that calls the HTTP API, and sends its calls. A call tries the
// endpoints in turn until one node decides it. The client keeps no connection state, so a command may
// copy it to change the endpoints or the timeout of some calls. What the responses have shown of the
// cluster is in App.Observed, which all copies share.
type APIClient struct {
	EndpointList string
	TrustFlags   TLSAndLineageFlags
	Timeout      time.Duration
	Out          OutputFormat
	TokenFile    string
	Token        string // from TokenFile or the environment; set by LoadEndpointsAndToken
	IfMatch      uint64 // version that the resource of every call must have; 0: any
}

// AddFlags adds the flags for the connection, and -o.
func (c *APIClient) AddFlags(cmd *cobra.Command) {
	c.AddConnectionFlags(cmd)
	c.Out.AddFlag(cmd)
}

// AddConnectionFlags is AddFlags for a command that has only one output format.
func (c *APIClient) AddConnectionFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.EndpointList, "endpoints", "",
		"base URLs of nodes, comma-separated (default $ONCED_ENDPOINTS, or "+DefaultEndpoint+")")
	c.TrustFlags.AddFlags(cmd)
	cmd.Flags().DurationVar(&c.Timeout, "timeout", timeouts.Of(5*time.Second), "timeout of the request to each node")
	AddAPITokenFileFlag(cmd, &c.TokenFile)
}

// LoadEndpointsAndToken returns the base URLs of the nodes, in the order in which to try them. It
// also checks --timeout and reads the token.
func (c *APIClient) LoadEndpointsAndToken(a *App) ([]string, error) {
	from, list := "--endpoints", c.EndpointList
	if list == "" {
		from, list = "ONCED_ENDPOINTS", a.Getenv("ONCED_ENDPOINTS")
	}
	if list == "" {
		list = DefaultEndpoint
	}

	if c.Timeout <= 0 {
		return nil, UsageErrorf("--timeout %s: use a duration above zero", c.Timeout)
	}

	var endpoints []string
	for _, e := range strings.Split(list, ",") {
		e = strings.TrimRight(strings.TrimSpace(e), "/")
		if e == "" {
			continue
		}
		if !strings.Contains(e, "://") {
			e = "http://" + e
		}
		u, err := url.Parse(e)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
			return nil, UsageErrorf("%s: %s is not a base URL such as %s", from, strconv.Quote(e), DefaultEndpoint)
		}
		endpoints = append(endpoints, e)
	}
	if len(endpoints) == 0 {
		return nil, UsageErrorf("%s names no endpoint", from)
	}

	var err error
	c.Token, err = a.loadAPIToken(c.TokenFile, endpoints)
	return endpoints, err
}

// refuseEmptyEndpoints refuses --endpoints "$UNSET". The command would go to the default
// address, where another cluster may run.
func (a *App) refuseEmptyEndpoints(cmd *cobra.Command, _ []string) error {
	f := cmd.Flags().Lookup("endpoints")
	if f != nil && f.Changed && f.Value.String() == "" && a.Getenv("ONCED_ENDPOINTS") == "" {
		return UsageErrorf("--endpoints is empty: name at least one node, such as %s", DefaultEndpoint)
	}
	return nil
}

// NewCaller returns a caller with the endpoints, credentials and timeout of the flags.
func (c *APIClient) NewCaller(a *App) (r apicall.SinglePassCaller, err error) {
	if r.Endpoints, err = c.LoadEndpointsAndToken(a); err != nil {
		return r, err
	}
	r.Token, r.Timeout, r.Observed = c.Token, c.Timeout, cmp.Or(a.Observed, &apicall.ObservedCluster{})
	r.Observed.ExpectLineage(c.TrustFlags.WantedLineage(a))
	r.Header = http.Header{"User-Agent": {"onced/" + BuildVersion()}}
	r.Certificates, err = c.TrustFlags.LoadCertificates(a)
	return r, err
}

// Do sends a call. body is its JSON, or nil if it has none. wait is how long the call
// may wait in addition to the time for a decision. Pass its errors to ExplainCallError.
func (c *APIClient) Do(
	ctx context.Context, a *App, method, path string, body []byte, wait time.Duration,
) (*apicall.Response, error) {
	caller, err := c.NewCaller(a)
	if err != nil {
		return nil, err
	}
	claims := method == http.MethodPost && (strings.HasSuffix(path, "/reserve") || strings.HasSuffix(path, "/cancel"))
	return caller.Do(ctx, &apicall.Request{Method: method, Path: path, Body: body, Wait: wait, Match: c.IfMatch, Claims: claims})
}

// OpenStream sends a GET and returns its response as a stream, which may take up to atMost.
func (c *APIClient) OpenStream(ctx context.Context, a *App, path string, atMost time.Duration) (io.ReadCloser, error) {
	caller, err := c.NewCaller(a)
	if err != nil {
		return nil, err
	}
	r, err := caller.Do(ctx, &apicall.Request{Method: http.MethodGet, Path: path, Wait: atMost, Stream: true})
	if err != nil {
		return nil, err
	}
	return r.Stream, nil
}

// NewQuery returns a query from alternating names and values. It leaves out empty values.
func NewQuery(parameters ...string) url.Values {
	query := url.Values{}
	for i := 0; i < len(parameters); i += 2 {
		if parameters[i+1] != "" {
			query.Set(parameters[i], parameters[i+1])
		}
	}
	return query
}

func WithQuery(path string, query url.Values) string {
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// NamespaceAPIPath returns the API path of something in a namespace.
func NamespaceAPIPath(namespace string, parts ...string) string {
	path := "/v1/namespaces/" + url.PathEscape(namespace)
	for _, p := range parts {
		path += "/" + url.PathEscape(p)
	}
	return path
}
