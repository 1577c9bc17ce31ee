package gatewayserver

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/textproto"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/textfile"
	"github.com/onced/onced/internal/webhook"
)

// gatewayFile is the content of the --config file of gateway. The settings above the
// routes are the defaults for each route. If there are no routes, they are the only
// route.
type gatewayFile struct {
	Listen         string   `toml:"listen"`
	AdminListen    string   `toml:"admin-listen"`
	TLSDir         string   `toml:"tls-dir"`
	Endpoints      []string `toml:"endpoints"`
	Lineage        string   `toml:"lineage"`
	Discovery      *bool    `toml:"discovery"`
	Batching       *bool    `toml:"batching"`
	TokenFile      string   `toml:"token-file"`
	CAFile         string   `toml:"ca-file"`
	ClientCert     string   `toml:"client-cert"`
	ProbeTokenFile string   `toml:"probe-token-file"`
	LogLevel       string   `toml:"log-level"`
	LogFormat      string   `toml:"log-format"`
	DrainDelay     string   `toml:"drain-delay"`

	routeFile
	Routes []routeFile `toml:"routes"`
}

// routeFile is one of the routes. nil means that a setting is missing. The comments of
// its fields go into docs/reference/settings.md.
type routeFile struct {
	Name            *string              `toml:"name"` // name of the route in logs and metrics (default: its path)
	Mode            *modeText            `toml:"mode"`
	Path            *string              `toml:"path"`  // /orders, or /orders/* for all below it; the first match keeps the methods that it names, and the narrowest gets the rest (default /*)
	Query           *string              `toml:"query"` // a parameter that requests must have, as in version=new; the route comes before one with the same path and no query
	Upstream        *urlText             `toml:"upstream"`
	PreserveHost    *bool                `toml:"preserve-host"` // send the caller's Host (default false)
	Namespace       *string              `toml:"namespace"`
	Preset          *presetText          `toml:"preset"`
	SecretFile      *string              `toml:"secret-file"`
	IgnoreQuery     []string             `toml:"ignore-query"`
	Methods         []string             `toml:"methods"`
	Key             []gateway.KeySource  `toml:"key"`
	KeyRequired     *bool                `toml:"key-required"`
	KeyMode         *string              `toml:"key-mode"` // JSON pointer to "live" or "test", which becomes the last part of the key
	Ignore          []gateway.Pattern    `toml:"ignore"`
	Operation       *string              `toml:"operation"` // stable name of the write (default: method and path)
	Status          []gateway.StatusRule `toml:"status"`    // what a status does to the key, as in 409=release or 5xx=uncertain: commit, fail, release or uncertain
	SoftFail        []gateway.Match      `toml:"soft-fail"`
	SoftFailAction  *gateway.Action      `toml:"soft-fail-action"` // what a soft failure does to the key (default release)
	TTL             *durationText        `toml:"ttl"`
	OnDuplicate     *gateway.Duplicates  `toml:"on-duplicate"`
	OnOmitted       *gateway.Omitted     `toml:"on-omitted"`
	Wait            *durationText        `toml:"wait"` // how long a duplicate waits under on-duplicate wait (default: connect-wait + upstream-timeout + 10 s)
	UpstreamTimeout *durationText        `toml:"upstream-timeout"`
	Record          *recordText          `toml:"record"`           // whole (default), or status: keep no body
	Headers         []string             `toml:"headers"`          // keep only these headers of an answer (default: all but a few)
	MaxBody         *int64               `toml:"max-body"`         // largest body to keep, in bytes (default: what the namespace accepts)
	MaxRequestBody  *int64               `toml:"max-request-body"` // larger requests get 413, in bytes (default 1 MiB)

	FormerOperations []string          `toml:"former-operations"` // the names that operation had before; their records still count
	FormerIgnore     []gateway.Pattern `toml:"former-ignore"`     // the fields that were removed from ignore, for the records that were made with them

	Upstreams     []urlText  `toml:"upstreams"`
	ConnectWait   *pauseText `toml:"connect-wait"`
	UpstreamIdle  *pauseText `toml:"upstream-idle"`
	UpstreamReady *string    `toml:"upstream-ready"`

	UpstreamCAFile     *string `toml:"upstream-ca-file"`
	UpstreamClientCert *string `toml:"upstream-client-cert"`

	RedriveFor   *pauseText `toml:"redrive-for"`
	EffectHeader *string    `toml:"effect-header"`

	Caller         *gateway.Caller      `toml:"caller"`
	TrustedProxies []networkText        `toml:"trusted-proxies"`
	KeepSentKey    *bool                `toml:"keep-sent-key"`
	Credentials    []gateway.Credential `toml:"credentials"` // what is compared if there is no caller rule: header:NAME, cookie:NAME (default: guessed from the names)
	Accounts       []string             `toml:"accounts"`    // headers that choose an account, and so belong to the request (default: guessed from the names)
	Upgrade        *bool                `toml:"upgrade"`     // unguarded requests may change protocol, as to websocket (default false)

	Probe           *string                `toml:"probe"`
	ProbeStatus     []client.StatusVerdict `toml:"probe-status"`
	ProbeFinalAfter *durationText          `toml:"probe-final-after"`
	ProbeHeaderFile *HeaderFile            `toml:"probe-header-file"`
}

// HeaderFile is the name of a file with headers, one per line.
type HeaderFile string

// UnmarshalText reads the name of the file, and checks that the file has headers.
func (f *HeaderFile) UnmarshalText(b []byte) error {
	*f = HeaderFile(b)
	_, err := f.Header()
	return err
}

// Header reads the file.
func (f HeaderFile) Header() (http.Header, error) {
	text, err := textfile.Read(string(f))
	if err != nil {
		return nil, err
	}
	h, err := textproto.NewReader(bufio.NewReader(bytes.NewReader(append(bytes.TrimSpace(text), "\r\n\r\n"...)))).ReadMIMEHeader()
	if err != nil || len(h) == 0 {
		return nil, fmt.Errorf("%s has no headers such as Authorization: Bearer TOKEN, one per line", string(f))
	}
	return http.Header(h), nil
}

type urlText struct{ url.URL }

// UnmarshalText reads the base URL of an upstream.
func (u *urlText) UnmarshalText(b []byte) error {
	parsed, err := url.Parse(string(b))
	if err != nil || parsed.Scheme != "http" && parsed.Scheme != "https" || parsed.Host == "" {
		return fmt.Errorf("%q is not a base URL such as http://127.0.0.1:8080", b)
	}
	u.URL = *parsed
	return nil
}

type networkText netip.Prefix

// UnmarshalText reads an address, or a network such as 10.0.0.0/8.
func (n *networkText) UnmarshalText(b []byte) error {
	p, err := netip.ParsePrefix(string(b))
	if err != nil {
		var a netip.Addr
		if a, err = netip.ParseAddr(string(b)); err == nil {
			p = netip.PrefixFrom(a, a.BitLen())
		}
	}
	if err != nil {
		return fmt.Errorf("%q is neither an address nor a network such as 10.0.0.0/8", b)
	}
	*n = networkText(p.Masked())
	return nil
}

type durationText time.Duration

// UnmarshalText reads a duration above zero.
func (d *durationText) UnmarshalText(b []byte) error {
	v, err := idem.DurationOf(string(b))
	if err != nil || v <= 0 {
		return fmt.Errorf("%q is not a duration above zero, as in 30s or 500ms", b)
	}
	*d = durationText(v)
	return nil
}

type pauseText time.Duration

// UnmarshalText reads a duration that may be zero.
func (d *pauseText) UnmarshalText(b []byte) error {
	v, err := idem.DurationOf(string(b))
	if err != nil || v < 0 {
		return fmt.Errorf("%q is not a duration such as 5s, 500ms or 0s", b)
	}
	*d = pauseText(v)
	return nil
}

type presetText string

// UnmarshalText reads the name of a preset.
func (p *presetText) UnmarshalText(b []byte) error {
	if s := string(b); s != "" && s != "trading-webhook" && webhook.Find(s) == nil {
		return fmt.Errorf("%q is not a preset: use %s, webhook or trading-webhook", b, webhook.Presets())
	}
	*p = presetText(b)
	return nil
}

type recordText bool

// UnmarshalText reads "whole" or "status".
func (r *recordText) UnmarshalText(b []byte) error {
	switch string(b) {
	case "whole", "status":
		*r = string(b) == "status"
		return nil
	}
	return fmt.Errorf("%q: use whole, or status to keep no bodies", b)
}

// readGatewayFile reads the file. Its errors name the line.
func readGatewayFile(name string, nearest func(string, []string) string) (*gatewayFile, []byte, error) {
	f := &gatewayFile{}
	if name == "" {
		return f, nil, nil
	}
	text, err := textfile.Read(name)
	if err != nil {
		return nil, nil, refusef("--config %s: %v", name, cmp.Or(errors.Unwrap(err), err))
	}
	d := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields()
	err = d.Decode(f)
	var unknown *toml.StrictMissingError
	var malformed *toml.DecodeError
	switch {
	case err == nil:
		return f, text, nil
	case errors.As(err, &unknown):
		e := &unknown.Errors[0]
		line, _ := e.Position()
		key := strings.Join(e.Key(), ".")
		msg := fmt.Sprintf("--config %s, line %d: unknown key %s", name, line, strconv.Quote(key))
		last := e.Key()[len(e.Key())-1]
		if near := nearest(last, gatewayKeys); near != "" {
			return nil, nil, &ConfigError{msg, "did you mean: " + near}
		}
		return nil, nil, &ConfigError{msg, "the keys are in docs/gateways.md"}
	case errors.As(err, &malformed):
		line, _ := malformed.Position()
		reason := strings.TrimPrefix(malformed.Error(), "toml: ")
		if m := wrongType.FindStringSubmatch(reason); m != nil {
			reason = "a TOML " + m[1] + " is not a valid value for this key"
		}
		return nil, nil, refusef("--config %s, line %d: %s", name, line, reason+invisible(text, line))
	}
	return nil, nil, refusef("--config %s, line %d: %s", name, lineOf(text, err), strings.TrimPrefix(err.Error(), "toml: "))
}

// invisible names a character in a line that TOML refuses and that editors do not show.
func invisible(text []byte, line int) string {
	lines := strings.Split(string(text), "\n")
	switch s := lines[min(max(line, 1), len(lines))-1]; {
	case strings.Contains(s, "\u00a0"):
		return " (the line has a no-break space: use a plain one)"
	case strings.Contains(strings.TrimSuffix(s, "\r"), "\r"):
		return " (lines end with CR alone: save the file with LF or CRLF)"
	}
	return ""
}

// wrongType matches the library's message about a value of the wrong type.
var wrongType = regexp.MustCompile(`^cannot decode TOML (\w+) into`)

// lineOf returns the line of an error that does not name it, for example a duplicate
// key. It parses more and more lines until the error appears.
func lineOf(text []byte, want error) int {
	lines := bytes.SplitAfter(text, []byte("\n"))
	for n := range lines {
		err := toml.Unmarshal(bytes.Join(lines[:n+1], nil), &gatewayFile{})
		if err != nil && err.Error() == want.Error() {
			return n + 1
		}
	}
	return len(lines)
}

// gatewayKeys are the keys of the file, for suggestions after a typo.
var gatewayKeys = []string{
	"listen", "admin-listen", "endpoints", "batching", "token-file", "log-level", "log-format", "drain-delay", "routes", "name", "mode", "path",
	"upstream", "preserve-host", "namespace", "preset", "secret-file", "methods", "key", "key-required", "key-mode", "ignore", "operation", "status", "soft-fail",
	"soft-fail-action", "ttl", "on-duplicate", "wait", "upstream-timeout", "record", "headers", "max-body", "max-request-body",
	"caller", "trusted-proxies", "credentials", "accounts", "upgrade", "upstreams", "connect-wait", "upstream-idle", "upstream-ready", "redrive-for", "effect-header",
	"query", "ignore-query", "on-omitted", "former-operations", "former-ignore", "keep-sent-key",
	"probe", "probe-status", "probe-final-after", "probe-header-file", "probe-token-file", "ca-file", "client-cert",
	"lineage", "discovery", "tls-dir", "upstream-ca-file", "upstream-client-cert",
}

// rules returns the rules of the file, and for each the line of its route.
func (f *gatewayFile) rules(text []byte) (rules []gateway.Rule, lines []int) {
	routes := f.Routes
	if len(routes) == 0 {
		routes = []routeFile{{}}
	}
	headers := regexp.MustCompile(`(?m)^[ \t]*\[\[[ \t]*routes[ \t]*\]\]`).FindAllIndex(text, -1)
	for i := range routes {
		rule := gateway.Rule{}
		if p := first(routes[i].Preset, f.Preset); p != nil && *p == "trading-webhook" {
			rule = gateway.TradingWebhook()
		}
		f.routeFile.into(&rule)
		routes[i].into(&rule)
		rules = append(rules, rule)
		line := 1
		if i < len(headers) {
			line += bytes.Count(text[:headers[i][0]], []byte("\n"))
		}
		lines = append(lines, line)
	}
	return rules, lines
}

func first[T any](options ...*T) *T {
	for _, o := range options {
		if o != nil {
			return o
		}
	}
	return nil
}

// into copies the settings of the route into rule. Missing settings change nothing.
func (r *routeFile) into(rule *gateway.Rule) {
	lay(&rule.Name, r.Name)
	if r.Mode != nil {
		rule.Mode = r.Mode.mode
	}
	lay(&rule.Path, r.Path)
	lay(&rule.Query, r.Query)
	layList(&rule.IgnoreQuery, r.IgnoreQuery)
	lay(&rule.PreserveHost, r.PreserveHost)
	lay(&rule.Namespace, r.Namespace)
	lay(&rule.KeyMode, r.KeyMode)
	lay(&rule.Operation, r.Operation)
	lay(&rule.SoftFailAction, r.SoftFailAction)
	lay(&rule.TTL, (*time.Duration)(r.TTL))
	lay(&rule.OnDuplicate, r.OnDuplicate)
	lay(&rule.OnOmitted, r.OnOmitted)
	lay(&rule.Wait, (*time.Duration)(r.Wait))
	lay(&rule.Timeout, (*time.Duration)(r.UpstreamTimeout))
	lay(&rule.StatusOnly, (*bool)(r.Record))
	lay(&rule.MaxBody, r.MaxBody)
	lay(&rule.MaxRequestBody, r.MaxRequestBody)
	layList(&rule.Methods, r.Methods)
	layList(&rule.Keys, r.Key)
	layList(&rule.Ignore, r.Ignore)
	layList(&rule.FormerIgnore, r.FormerIgnore)
	layList(&rule.FormerOperations, r.FormerOperations)
	layList(&rule.Statuses, r.Status)
	layList(&rule.SoftFail, r.SoftFail)
	layList(&rule.Headers, r.Headers)
	if r.KeyRequired != nil {
		rule.KeyOptional = !*r.KeyRequired
	}
	lay(&rule.Caller, r.Caller)
	rule.KeepSentKey = first(r.KeepSentKey, rule.KeepSentKey)
	lay(&rule.Upgrade, r.Upgrade)
	layList(&rule.Credentials, r.Credentials)
	layList(&rule.Accounts, r.Accounts)
	lay(&rule.RedriveFor, (*time.Duration)(r.RedriveFor))
	lay(&rule.EffectHeader, r.EffectHeader)
	r.intoProbe(rule)
	if r.TrustedProxies != nil {
		rule.TrustedProxies = nil
		for _, n := range r.TrustedProxies {
			rule.TrustedProxies = append(rule.TrustedProxies, netip.Prefix(n))
		}
	}
	r.intoUpstreams(rule)
}

// intoUpstreams does the same for the way to the service.
func (r *routeFile) intoUpstreams(rule *gateway.Rule) {
	if r.Upstream != nil {
		rule.Upstreams = []*url.URL{&r.Upstream.URL}
	}
	if r.Upstreams != nil {
		rule.Upstreams = nil
		for i := range r.Upstreams {
			rule.Upstreams = append(rule.Upstreams, &r.Upstreams[i].URL)
		}
	}
	lay(&rule.ConnectWait, (*time.Duration)(r.ConnectWait))
	lay(&rule.UpstreamReady, r.UpstreamReady)
	lay(&rule.UpstreamCAFile, r.UpstreamCAFile)
	lay(&rule.UpstreamClientCert, r.UpstreamClientCert)
	if r.UpstreamIdle != nil {
		rule.UpstreamIdle = cmp.Or(time.Duration(*r.UpstreamIdle), -1) // in a Rule, zero is the default
	}
}

// intoProbe does the same for the settings of the probe.
func (r *routeFile) intoProbe(rule *gateway.Rule) {
	p := gateway.Probe{}
	if rule.Probe != nil {
		p = *rule.Probe
	}
	lay(&p.URL, r.Probe)
	lay(&p.FinalAfter, (*time.Duration)(r.ProbeFinalAfter))
	layList(&p.Statuses, r.ProbeStatus)
	if r.ProbeHeaderFile != nil {
		p.Header = r.ProbeHeaderFile.Header
	}
	rule.Probe = &p
}

func lay[T any](dst, said *T) {
	if said != nil {
		*dst = *said
	}
}

func layList[T any](dst *[]T, said []T) {
	if said != nil {
		*dst = said
	}
}
