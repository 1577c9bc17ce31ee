package clusterdir

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
)

const (
	gatewayTokenFile = "gateway.token"
	gatewayCAFile    = "ca.crt"

	// ProbeHeaderFile has the header ProbeSecretHeader, by which a service tells a probe from a caller's GET.
	ProbeHeaderFile   = "probe.headers"
	ProbeSecretHeader = "X-Probe-Secret"
)

// GatewaySettings are the settings in a new gateway.toml.
type GatewaySettings struct {
	Listen         string   `comment:"Where callers, or their load balancer, reach the gateway." toml:"listen"`
	Upstream       string   `comment:"The guarded service."                                      toml:"upstream"`
	UpstreamReady  string   `comment:"While this path fails, the service gets no new requests." toml:"upstream-ready,omitempty"`
	ConnectWait    string   `comment:"How long a request waits for a service that restarts." toml:"connect-wait,omitempty"`
	PreserveHost   bool     `toml:"preserve-host"`
	TrustedProxies []string `toml:"trusted-proxies,omitempty"`
	Namespace      string   `comment:"Never change this: retries would run again."               toml:"namespace"`
	Endpoints      []string `comment:"Name every node, also those that you add later."           toml:"endpoints"`
	Lineage        string   `comment:"Another cluster at those addresses is refused."            toml:"lineage"`
}

// GatewayProbe says how the service is asked about uncertain keys. The zero value asks nothing.
type GatewayProbe struct {
	URL, FinalAfter string
	Paths           []string // of the requests whose work the endpoint finds
}

// GatewayRoute is a route in a new gateway.toml.
type GatewayRoute struct {
	Path            string   `toml:"path"`
	Methods         []string `toml:"methods,omitempty"`
	Probe           string   `toml:"probe,omitempty"`
	ProbeFinalAfter string   `toml:"probe-final-after,omitempty"`
	ProbeHeaderFile string   `toml:"probe-header-file,omitempty"`
}

// Routes returns a route for each of the probe's paths, and a last one that guards all other paths. That one
// has no probe, because the endpoint would report work that it does not know as not applied.
func (p GatewayProbe) Routes() (routes []GatewayRoute) {
	if p.URL == "" {
		return nil
	}
	rest := GatewayRoute{Path: "/*"}
	for _, path := range p.Paths {
		route := GatewayRoute{Path: path, Probe: p.URL, ProbeFinalAfter: p.FinalAfter, ProbeHeaderFile: ProbeHeaderFile}
		if path == rest.Path {
			rest = route
		} else {
			routes = append(routes, route)
		}
	}
	rest.Methods = []string{"*"} // so it hides neither a path with a placeholder, nor a route that is added below it
	return append(routes, rest)
}

// Gateway is what the folder of a new gateway is made from.
type Gateway struct {
	Name     string
	Settings GatewaySettings
	Probe    GatewayProbe
	Token    string
	CA       []byte // nil: the system's roots
}

const gatewayFileHeader = `# One gateway. The keys are in: onced gateway --help
# Paths are relative to the working directory, so run onced in this folder, as the systemd unit does.
`

const gatewayFileStatusAdvice = `
# Does your service send WWW-Authenticate with a 401 or 403, and Retry-After with a 429? If not, those keys
# become uncertain. This line releases them, and runs the work twice if the status can follow an effect:
# docs/gateway/start.md#does-your-service-mark-its-refusals
#status = ["403=release"]
`

const gatewayFileWithoutRoutes = `
# Without routes, every POST, PUT, PATCH and DELETE is guarded. Leave logins unguarded:
# docs/gateway/start.md#leave-logins-unguarded
#[[routes]]
#path = "/login"
#methods = []
#[[routes]]
#path = "/*"
`

const gatewayFileAboveRoutes = `
# Settings for all routes go above this line, and new routes here, before the wider ones.
# Leave logins unguarded: docs/gateway/start.md#leave-logins-unguarded
#[[routes]]
#path = "/login"
#methods = []

# Give the probe only to paths whose work its endpoint finds, or a retry runs the work again:
# docs/keys/probes.md#what-you-must-ensure
`

func (g Gateway) renderFiles() (map[string][]byte, error) {
	if !utf8.ValidString(fmt.Sprint(g.Settings, g.Probe)) { // the library would write another text
		return nil, invalidArgumentf("a flag has text that is not UTF-8, which gateway.toml cannot hold")
	}
	settings, err := toml.Marshal(g.Settings)
	if err != nil {
		return nil, newFailedError(err)
	}

	files := map[string][]byte{gatewayTokenFile: []byte(g.Token + "\n")}
	settings = fmt.Appendf(settings, "token-file = '%s'\n", gatewayTokenFile)
	if g.CA != nil {
		files[gatewayCAFile] = g.CA
		settings = fmt.Appendf(settings, "ca-file = '%s'\n", gatewayCAFile)
	}

	routes := gatewayFileWithoutRoutes
	if g.Probe.URL != "" {
		tables, err := toml.Marshal(map[string]any{"routes": g.Probe.Routes()})
		if err != nil {
			return nil, newFailedError(err)
		}
		routes = gatewayFileAboveRoutes + string(tables)
		files[ProbeHeaderFile] = []byte(ProbeSecretHeader + ": " + rand.Text() + "\n")
	}
	files["gateway.toml"] = []byte(gatewayFileHeader + string(settings) + gatewayFileStatusAdvice + routes)
	return files, nil
}

// CheckNewGateway returns an error if a gateway's folder cannot have this name.
func (f Folder) CheckNewGateway(name string) error {
	if isReservedFolderName(name) || name == ArchiveFile || name == KeyFile {
		return invalidArgumentf("%s is for something else in %s: use another name", name, f)
	}
	dir := filepath.Join(string(f), name)
	if _, err := os.Lstat(dir); err == nil {
		return &Error{Exists, dir + " already exists, and was not changed", "edit the files in it, or use another name"}
	}
	return nil
}

func (f Folder) unfinishedGatewayDir(name string) string {
	return filepath.Join(string(f), "."+name+".new")
}

// UnfinishedGatewayToken returns the API token of an AddGateway that has failed or was killed, or "".
// The cluster may know that token already.
func (f Folder) UnfinishedGatewayToken(name string) string {
	token, _ := os.ReadFile(filepath.Join(f.unfinishedGatewayDir(name), gatewayTokenFile))
	return strings.TrimSpace(string(token))
}

// AddGateway makes the folder of a gateway, and returns its path. It writes the files to a hidden folder
// before it calls register, which changes the cluster, so the cluster never has a token whose secret is lost.
// The folder gets its name only after that, so nobody installs a token that the cluster does not know.
func (f Folder) AddGateway(g Gateway, register func() error) (string, error) {
	files, err := g.renderFiles()
	if err != nil {
		return "", err
	}
	unfinished := f.unfinishedGatewayDir(g.Name)
	if err := writeFilesAtomically(unfinished, files); err != nil {
		return "", err
	}

	if err := register(); err != nil {
		return "", err
	}

	dir := filepath.Join(string(f), g.Name)
	if err := os.Rename(unfinished, dir); err != nil {
		return "", newFailedError(err)
	}
	return dir, nil
}
