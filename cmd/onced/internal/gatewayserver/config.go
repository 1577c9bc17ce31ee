package gatewayserver

import (
	"encoding"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

// Source is where a configuration comes from.
type Source struct {
	File   string                          // name of the TOML file, or ""
	Values map[string]string               // the value of each flag, from the command line, the environment or its default
	Said   func(flag string) bool          // reports whether a value is not just the default
	Token  func(file string) client.Option // returns the token for a value of token-file
	// Nearest returns the known word that a misspelt one stands for, or "".
	Nearest func(word string, known []string) string
}

type trust struct{ caFile, clientCert string }

// Config is the checked configuration of a gateway.
type Config struct {
	// DroppedLines counts the lines that the log has lost; nil: it loses none. It is no
	// setting: the caller of Serve adds it.
	DroppedLines func() uint64

	source        Source
	notes         []string // on settings that have another name now
	listen, admin string
	tlsDir        string
	endpoints     []string
	lineage       string
	discovery     bool
	batching      bool
	token         client.Option
	tokenFile     string
	probeToken    string // name of the file
	trust         trust
	rules         []gateway.Rule
	ruleError     func(error) error // adds the line of the route to an error about the rules
	drainDelay    time.Duration
	leastDrain    time.Duration
	LogLevel      slog.Level
	LogJSON       bool
}

// Load combines flags, environment and file. A flag wins over the environment,
// and the environment wins over the settings above the routes in the file. For its own
// route, a setting of a route wins over all of them.
func Load(from Source) (*Config, error) {
	configFile, values := from.File, maps.Clone(from.Values)
	f, text, err := readGatewayFile(configFile, from.Nearest)
	if err != nil {
		return nil, err
	}
	notes, err := f.modernize()
	if err != nil {
		return nil, refusef("--config %s: %v", configFile, err)
	}
	for name, fromFile := range map[string]string{
		"listen": f.Listen, "admin-listen": f.AdminListen, "endpoints": strings.Join(f.Endpoints, ","), "token-file": f.TokenFile,
		"ca-file": f.CAFile, "client-cert": f.ClientCert, "probe-token-file": f.ProbeTokenFile,
		"lineage": f.Lineage, "tls-dir": f.TLSDir, "drain-delay": f.DrainDelay, "log-level": f.LogLevel, "log-format": f.LogFormat,
	} {
		if fromFile != "" && !from.Said(name) {
			values[name] = fromFile
		}
	}
	if (f.Endpoints != nil || from.Said("endpoints")) && len(cmdline.List(values["endpoints"])) == 0 {
		return nil, refusef("endpoints: the list is empty: name the nodes, or leave the setting out to use %s", client.DefaultEndpoint)
	}
	for name, fromFile := range map[string]*bool{"batching": f.Batching, "discovery": f.Discovery} {
		if fromFile != nil && !from.Said(name) {
			values[name] = strconv.FormatBool(*fromFile)
		}
	}
	if err := f.routeFile.fromValues(values); err != nil {
		return nil, err
	}
	c := &Config{source: from, notes: notes, leastDrain: defaultLeastDrain, listen: values["listen"], admin: values["admin-listen"], trust: trust{values["ca-file"], values["client-cert"]}}
	if err := c.parse(values); err != nil {
		return nil, err
	}
	c.token = from.Token(c.tokenFile)
	var lines []int
	c.rules, lines = f.rules(text)
	c.ruleError = func(err error) error {
		of, ok := errors.AsType[*gateway.RuleError](err)
		if !ok || configFile == "" {
			return refusef("%v", err)
		}
		return refusef("--config %s, line %d: %v", configFile, lines[of.Index], of.Err)
	}
	if err := f.intoWebhooks(c.rules); err != nil {
		return nil, c.ruleError(err)
	}
	for i := range c.rules {
		if len(c.rules[i].Upstreams) == 0 {
			if configFile == "" {
				return nil, refusef("--upstream is required: name the guarded service, such as --upstream http://127.0.0.1:8080")
			}
			return nil, c.ruleError(&gateway.RuleError{Index: i, Err: errors.New("upstream is missing: name the service that is guarded")})
		}
	}
	if err := checkUpstreamTLS(c.rules); err != nil {
		return nil, err
	}
	return c, nil
}

// fromValues replaces the file's settings for all routes with those from flags and
// environment.
func (r *routeFile) fromValues(values map[string]string) error {
	if v := values["namespace"]; v != "" {
		r.Namespace = &v
	}
	if values["upstream"] != "" {
		r.Upstreams = nil
	}
	if v := values["probe"]; v != "" {
		r.Probe = &v
	}
	if v := values["methods"]; v != "" {
		r.Methods = cmdline.List(v)
	}
	for name, set := range map[string]func(string) error{
		"upstream":         func(s string) error { return scalar(&r.Upstream, s) },
		"mode":             func(s string) error { r.Mode = &modeText{}; return r.Mode.mode.UnmarshalText([]byte(s)) },
		"upstreams":        func(s string) error { return list(&r.Upstreams, s) },
		"connect-wait":     func(s string) error { return scalar(&r.ConnectWait, s) },
		"upstream-idle":    func(s string) error { return scalar(&r.UpstreamIdle, s) },
		"upstream-ready":   func(s string) error { r.UpstreamReady = &s; return nil },
		"redrive-for":      func(s string) error { return scalar(&r.RedriveFor, s) },
		"effect-header":    func(s string) error { r.EffectHeader = &s; return nil },
		"secret-file":      func(s string) error { r.SecretFile = &s; return nil },
		"key-required":     func(s string) error { return boolean(&r.KeyRequired, s) },
		"keep-sent-key":    func(s string) error { return boolean(&r.KeepSentKey, s) },
		"ignore":           func(s string) error { return list(&r.Ignore, s) },
		"ttl":              func(s string) error { return scalar(&r.TTL, s) },
		"preset":           func(s string) error { return scalar(&r.Preset, s) },
		"on-duplicate":     func(s string) error { return scalar(&r.OnDuplicate, s) },
		"on-omitted":       func(s string) error { return scalar(&r.OnOmitted, s) },
		"ignore-query":     func(s string) error { r.IgnoreQuery = cmdline.List(s); return nil },
		"upstream-timeout": func(s string) error { return scalar(&r.UpstreamTimeout, s) },
		"caller":           func(s string) error { return scalar(&r.Caller, s) },
		"trusted-proxies":  func(s string) error { return list(&r.TrustedProxies, s) },
		"key":              func(s string) error { return list(&r.Key, s) },
		"soft-fail":        func(s string) error { return list(&r.SoftFail, s) },

		"upstream-ca-file":     func(s string) error { r.UpstreamCAFile = &s; return nil },
		"upstream-client-cert": func(s string) error { r.UpstreamClientCert = &s; return nil },

		"probe-status":      func(s string) error { return list(&r.ProbeStatus, s) },
		"probe-final-after": func(s string) error { return scalar(&r.ProbeFinalAfter, s) },
		"probe-header-file": func(s string) error { return scalar(&r.ProbeHeaderFile, s) },
	} {
		if v := values[name]; v != "" {
			if err := set(v); err != nil {
				return refusef("--%s: %v", name, err)
			}
		}
	}
	return nil
}

func boolean(dst **bool, s string) error {
	if s != "true" && s != "false" {
		return fmt.Errorf("%q: use true or false", s)
	}
	*dst = new(s == "true")
	return nil
}

func scalar[T any, P interface {
	*T
	encoding.TextUnmarshaler
}](dst **T, s string) error {
	v := new(T)
	if err := P(v).UnmarshalText([]byte(s)); err != nil {
		return err
	}
	*dst = v
	return nil
}

func list[T any, P interface {
	*T
	encoding.TextUnmarshaler
}](dst *[]T, s string) error {
	*dst = nil
	for _, part := range cmdline.List(s) {
		v := new(T)
		if err := P(v).UnmarshalText([]byte(part)); err != nil {
			return err
		}
		*dst = append(*dst, *v)
	}
	return nil
}

// parse checks and stores the settings that are not about rules.
func (c *Config) parse(values map[string]string) error {
	for _, l := range []struct{ flag, address string }{{"--listen", c.listen}, {"--admin-listen", c.admin}} {
		if _, _, err := net.SplitHostPort(l.address); err != nil {
			return refusef("%s %s: use host:port, as in 127.0.0.1:4780", l.flag, strconv.Quote(l.address))
		}
	}
	c.endpoints = cmdline.List(values["endpoints"])
	if len(c.endpoints) == 0 {
		c.endpoints = []string{client.DefaultEndpoint}
	}
	if c.lineage = values["lineage"]; c.lineage != "" {
		if err := idem.CheckLineage(c.lineage); err != nil {
			return refusef("--lineage: %v", err)
		}
	}
	for name, on := range map[string]*bool{"batching": &c.batching, "discovery": &c.discovery} {
		v := values[name]
		if v != "" && v != "true" && v != "false" {
			return refusef("--%s %s: use true or false", name, strconv.Quote(v))
		}
		*on = v != "false"
	}
	c.tlsDir = values["tls-dir"]
	c.tokenFile, c.probeToken = values["token-file"], values["probe-token-file"]
	var err error
	if c.drainDelay, err = idem.DurationOf(values["drain-delay"]); err != nil || c.drainDelay < 0 || c.drainDelay > time.Minute {
		return refusef("--drain-delay %s: use a duration from 0s to 1m", strconv.Quote(values["drain-delay"]))
	}
	switch level := values["log-level"]; level {
	case "debug", "info", "warn", "error":
		_ = c.LogLevel.UnmarshalText([]byte(level))
	default:
		return refusef("--log-level %s: use debug, info, warn or error", strconv.Quote(level))
	}
	switch format := values["log-format"]; format {
	case "text":
	case "json":
		c.LogJSON = true
	default:
		return refusef("--log-format %s: use text or json", strconv.Quote(format))
	}
	return nil
}

// client returns the client of the gateway.
func (c *Config) client(logger *slog.Logger) (*client.Client, error) {
	return c.clientBy("--token-file", c.token, logger)
}

// prober returns the client that settles keys for others. It returns nil if the
// gateway's own client does that.
func (c *Config) prober(logger *slog.Logger) (*client.Client, error) {
	if c.probeToken == "" {
		return nil, nil
	}
	return c.clientBy("--probe-token-file", client.WithTokenFile(c.probeToken), logger)
}

func (c *Config) clientBy(flag string, token client.Option, logger *slog.Logger) (*client.Client, error) {
	options := []client.Option{
		client.WithEndpoints(c.endpoints...), client.WithLineage(c.lineage), token, client.WithLogger(logger),
		client.WithCAFile(c.trust.caFile), client.WithClientCertificate(c.trust.clientCert),
	}
	if !c.discovery {
		options = append(options, client.WithoutDiscovery())
	}
	if !c.batching {
		options = append(options, client.WithoutBatching())
	}
	cl, err := client.New(options...)
	if err != nil {
		return nil, refusef("--endpoints, %s, --ca-file or --client-cert: %v", flag, err)
	}
	return cl, nil
}

// describeRules returns a short description of what the rules guard.
func describeRules(rules []gateway.Rule) string {
	parts := make([]string, len(rules))
	for i, r := range rules {
		path := r.Path
		if path == "" {
			path = "/*"
		}
		does := r.OnDuplicate.String()
		if r.Webhook != nil {
			does = r.Webhook.Preset
		}
		if r.Mode == gateway.Observe {
			does = r.Mode.String()
		}
		var instances []string
		for _, u := range r.Upstreams {
			instances = append(instances, u.String())
		}
		parts[i] = fmt.Sprintf("%s -> %s (%s)", path, strings.Join(instances, " "), does)
	}
	return strings.Join(parts, ", ")
}
