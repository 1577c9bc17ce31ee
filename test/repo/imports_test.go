package repotest

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/onced/onced"

// allowedImports is every allowed import between the packages of the module, by their
// top-level folder, or the folder below an internal/, lab/, cmd/, cluster/ or cli/. Each new folder must be
// added here.
var allowedImports = map[string][]string{
	"idem":                             {},
	"fsm":                              {"idem"},
	"internal/history":                 {"idem", "fsm"},
	"httpapi":                          {"internal/errcode", "idem", "fsm", "internal/events", "internal/handshake", "internal/admission", "internal/hangup", "internal/sentkey", "internal/encryption", "internal/pace", "internal/triage", "internal/timeouts"},
	"internal/apicall":                 {"idem", "internal/warn", "internal/pki", "internal/textfile", "internal/fsguard"},
	"client":                           {"idem", "internal/barerefusal", "internal/apicall", "internal/pki", "internal/warn", "internal/subsets", "internal/timeouts"},
	"internal/webhook":                 {},
	"cmd/onced/internal/listen":        {"internal/sleep"},
	"cmd/onced/internal/consoleproxy":  {"idem", "internal/netaddr"},
	"cmd/onced/internal/systemdunit":   {"internal/textfile"},
	"cmd/onced/internal/hostinstall":   {"cluster", "cmd/onced/internal/gatewayserver", "internal/apicall", "internal/sleep", "cmd/onced/internal/systemdunit", "internal/build", "internal/encryption", "internal/fsguard", "internal/netaddr", "internal/pki", "internal/textfile", "internal/fsowner"},
	"cmd/onced/internal/gatewayserver": {"cmd/onced/internal/listen", "cmd/onced/internal/draining", "gateway", "client", "idem", "internal/cmdline", "internal/textfile", "internal/webhook", "internal/pki", "internal/fsguard", "internal/timeouts", "internal/fsowner"},
	"internal/oldrelease":              {},
	"internal/pki":                     {"internal/fsguard", "internal/textfile"},
	"internal/textfile":                {},
	"internal/admission":               {"internal/hangup", "internal/pki"},
	"internal/hangup":                  {},
	"internal/handshake":               {},
	"internal/encryption":              {"internal/textfile", "internal/fsguard"},
	"internal/barerefusal":             {"idem"},
	"internal/sentkey":                 {"idem"},
	"cmd/onced/internal/outcomefile":   {"idem", "internal/textfile"},
	"cmd/onced/internal/reconcile":     {"idem", "cmd/onced/internal/outcomefile", "internal/sentkey", "internal/triage"},
	"internal/triage":                  {"idem"},
	"internal/errcode":                 {"idem"},
	"internal/warn":                    {},
	"internal/pace":                    {},
	"internal/fsowner":                 {},
	"cmd/onced/internal/execchild":     {"client", "idem", "internal/sleep"},
	"internal/fsguard":                 {"internal/timeouts"},
	"internal/sleep":                   {},
	"internal/timeouts":                {},
	"internal/subsets":                 {},
	"internal/backup":                  {"idem", "fsm", "cluster", "internal/pace", "internal/fsguard", "internal/history", "internal/fsowner", "cluster/storage"},
	"internal/archive":                 {"idem", "fsm", "internal/fsguard", "internal/pace", "internal/lab/locals3", "internal/lab/nodetest", "internal/history", "internal/sleep", "internal/fsowner", "internal/pki"},
	"internal/netaddr":                 {},
	"cmd/onced/internal/draining":      {},
	"cmd/onced/internal/logqueue":      {},
	"internal/cmdline":                 {"idem"},
	"cmd/onced/internal/server":        {"cmd/onced/internal/listen", "idem", "fsm", "cluster", "httpapi", "cmd/onced/internal/draining", "internal/admission", "internal/backup", "internal/build", "internal/cmdline", "internal/netaddr", "internal/pki", "internal/encryption", "internal/archive", "internal/fsguard", "internal/fsowner", "internal/history", "internal/sleep", "internal/timeouts", "cluster/reseed", "cluster/storage"},
	"cmd/onced/internal/clusterdir":    {"internal/cmdline", "internal/netaddr", "internal/pki", "internal/textfile", "internal/encryption", "internal/fsowner"},
	"internal/localcluster":            {"internal/netaddr", "internal/pki"},
	"internal/lab/locals3":             {"internal/localcluster"},
	"conformance":                      {"client", "gateway"},
	"internal/memnode":                 {"idem", "fsm"},
	"internal/bench":                   {"idem", "internal/pki", "internal/timeouts"},
	"internal/build":                   {},
	"internal/lab/chaos":               {"idem", "client", "internal/pki", "internal/localcluster", "internal/encryption", "internal/lab/cgroup", "internal/lab/surge", "internal/lab/locals3", "internal/lab/svg", "internal/lab/linkdelay", "internal/fsowner"},
	"internal/lab/testio":              {},
	"internal/lab/svg":                 {},
	"internal/lab/cgroup":              {},
	"internal/lab/linkdelay":           {},
	"internal/lab/surge":               {"client", "internal/localcluster"},
	"internal/lab/docblock":            {},
	"internal/events":                  {"idem", "fsm"},
	"internal/lab/manual":              {},
	"internal/lab/nodetest":            {"internal/localcluster", "internal/lab/linkdelay", "internal/lab/testio", "internal/timeouts"},
	"internal/lab/openapitest":         {},
	"internal/lab/randomlog":           {"fsm"},
	"cmd/onced-chaos":                  {"internal/build", "internal/lab/chaos", "internal/lab/docblock", "internal/cmdline", "internal/lab/surge"},
	"tools":                            {"internal/errcode", "idem", "client", "fsm", "cluster", "internal/lab/docblock", "internal/lab/svg", "internal/oldrelease", "internal/localcluster", "internal/sleep", "internal/fsowner", "cluster/storage"},
	"test":                             {"idem", "fsm", "cluster", "httpapi", "client", "oncedtest", "internal/localcluster", "internal/triage"},
	// What a reader copies: a program of its own that links the client or the
	// middleware.
	"examples": {"client", "gateway"},
	"clients":  {"client", "gateway", "idem", "oncedtest"},
	// A cluster for the unit tests of other people's programs.
	"oncedtest": {"client", "fsm", "httpapi", "idem", "internal/memnode"},

	// Only the root of cluster knows the Node.
	"cluster":                      {"cluster/internal/apply", "cluster/internal/clock", "cluster/internal/health", "cluster/internal/identity", "cluster/internal/keychoice", "cluster/internal/latest", "cluster/internal/maintenance", "cluster/internal/proposal", "cluster/internal/raftlogger", "cluster/internal/replication", "cluster/internal/rollback", "cluster/internal/transport", "cluster/peerpb", "cluster/storage", "fsm", "idem", "internal/archive", "internal/encryption", "internal/events", "internal/pki", "internal/sleep"},
	"cluster/internal/apply":       {"cluster/internal/clock", "cluster/storage", "fsm", "internal/events"},
	"cluster/internal/clock":       {"cluster/internal/latest", "cluster/peerpb", "fsm", "idem", "internal/sleep"},
	"cluster/internal/health":      {},
	"cluster/internal/identity":    {"cluster/internal/transport", "cluster/peerpb", "cluster/storage", "fsm", "internal/fsowner", "internal/history", "internal/oldrelease"},
	"cluster/internal/keychoice":   {"fsm", "internal/encryption"},
	"cluster/internal/latest":      {},
	"cluster/internal/maintenance": {"cluster/internal/apply", "cluster/internal/clock", "cluster/internal/proposal", "cluster/storage", "fsm", "idem", "internal/sleep"},
	"cluster/internal/proposal":    {"cluster/internal/transport", "cluster/peerpb", "cluster/storage", "fsm", "idem"},
	"cluster/internal/raftlogger":  {},
	"cluster/internal/replication": {"internal/sleep"},
	"cluster/internal/rollback":    {"cluster/internal/identity", "cluster/internal/latest", "cluster/internal/transport", "cluster/peerpb", "cluster/storage", "fsm", "idem", "internal/archive", "internal/fsguard", "internal/fsowner", "internal/history", "internal/sleep", "internal/timeouts"},
	"cluster/internal/transport":   {"cluster/internal/replication", "cluster/peerpb", "cluster/storage", "internal/handshake", "internal/pki", "internal/sleep", "internal/timeouts"},
	"cluster/peerpb":               {"fsm"},
	"cluster/reseed":               {"cluster/internal/apply", "cluster/internal/identity", "cluster/internal/keychoice", "cluster/internal/raftlogger", "cluster/storage", "fsm", "internal/archive", "internal/encryption", "internal/history"},
	"cluster/storage":              {"fsm", "internal/archive", "internal/fsowner"},

	// The leaves of the gateway know neither a rule nor the client.
	"gateway":                    {"client", "gateway/internal/pathmatch", "gateway/internal/payload", "gateway/internal/recording", "gateway/internal/settle", "gateway/internal/upstream", "idem", "internal/barerefusal", "internal/errcode", "internal/pki", "internal/sentkey", "internal/subsets", "internal/timeouts", "internal/warn", "internal/webhook"},
	"gateway/internal/pathmatch": {},
	"gateway/internal/payload":   {"idem"},
	"gateway/internal/recording": {"idem"},
	"gateway/internal/settle":    {"gateway/internal/payload", "gateway/internal/recording", "idem", "internal/barerefusal", "internal/textfile"},
	"gateway/internal/upstream":  {"internal/pki", "internal/sleep", "internal/timeouts"},

	// No group of commands imports another, except that setup imports serve.
	"cmd/onced":                       {"cmd/onced/internal/cli", "cmd/onced/internal/cli/admin", "cmd/onced/internal/cli/backup", "cmd/onced/internal/cli/keys", "cmd/onced/internal/cli/serve", "cmd/onced/internal/cli/setup", "cmd/onced/internal/cli/watch", "internal/build"},
	"cmd/onced/internal/cli":          {"client", "cluster", "cmd/onced/internal/clusterdir", "cmd/onced/internal/listen", "cmd/onced/internal/logqueue", "cmd/onced/internal/server", "fsm", "httpapi", "idem", "internal/apicall", "internal/archive", "internal/backup", "internal/build", "internal/cmdline", "internal/errcode", "internal/netaddr", "internal/pki", "internal/sentkey", "internal/textfile", "internal/timeouts"},
	"cmd/onced/internal/cli/admin":    {"cluster", "cmd/onced/internal/cli", "cmd/onced/internal/cli/settings", "cmd/onced/internal/clusterdir", "cmd/onced/internal/server", "fsm", "httpapi", "idem", "internal/apicall", "internal/cmdline", "internal/encryption", "internal/pki"},
	"cmd/onced/internal/cli/backup":   {"cluster", "cluster/reseed", "cmd/onced/internal/cli", "cmd/onced/internal/cli/settings", "cmd/onced/internal/clusterdir", "cmd/onced/internal/server", "fsm", "httpapi", "idem", "internal/archive", "internal/backup", "internal/cmdline", "internal/history", "internal/netaddr"},
	"cmd/onced/internal/cli/clitest":  {"cmd/onced/internal/cli", "fsm", "idem", "internal/apicall", "internal/lab/nodetest", "internal/lab/testio", "internal/localcluster", "internal/netaddr", "oncedtest"},
	"cmd/onced/internal/cli/keys":     {"client", "cmd/onced/internal/cli", "cmd/onced/internal/execchild", "cmd/onced/internal/gatewayserver", "cmd/onced/internal/outcomefile", "cmd/onced/internal/reconcile", "idem", "internal/apicall", "internal/barerefusal", "internal/cmdline", "internal/pki", "internal/sentkey", "internal/timeouts", "internal/triage"},
	"cmd/onced/internal/cli/serve":    {"cluster", "cmd/onced/internal/cli", "cmd/onced/internal/cli/settings", "cmd/onced/internal/gatewayserver", "cmd/onced/internal/listen", "cmd/onced/internal/server", "cmd/onced/internal/systemdunit", "idem", "internal/apicall", "internal/archive", "internal/cmdline", "internal/fsguard", "internal/fsowner", "internal/localcluster", "internal/netaddr", "internal/textfile", "internal/timeouts"},
	"cmd/onced/internal/cli/settings": {"cluster", "cmd/onced/internal/cli", "cmd/onced/internal/clusterdir", "cmd/onced/internal/server", "cmd/onced/internal/systemdunit", "internal/archive", "internal/cmdline", "internal/textfile"},
	"cmd/onced/internal/cli/setup":    {"client", "cmd/onced/internal/cli", "cmd/onced/internal/cli/serve", "cmd/onced/internal/cli/settings", "cmd/onced/internal/clusterdir", "cmd/onced/internal/gatewayserver", "cmd/onced/internal/hostinstall", "cmd/onced/internal/server", "fsm", "gateway", "httpapi", "idem", "internal/apicall", "internal/archive", "internal/cmdline", "internal/pki", "internal/textfile"},
	"cmd/onced/internal/cli/watch":    {"cmd/onced/internal/cli", "cmd/onced/internal/consoleproxy", "fsm", "gateway", "httpapi", "idem", "internal/apicall", "internal/bench", "internal/errcode", "internal/fsowner", "internal/pki", "internal/textfile"},
}

// forbiddenDependencies is what a folder must not reach, even through others.
var forbiddenDependencies = map[string][]string{
	"idem":    {"github.com/hashicorp/", "go.etcd.io/", "net", "net/http", "github.com/gorilla/"},
	"fsm":     {"github.com/hashicorp/", "go.etcd.io/", "net", "net/http", "github.com/gorilla/"},
	"cluster": {"github.com/gorilla/", modulePath + "/httpapi"},
	"httpapi": {"github.com/hashicorp/", "go.etcd.io/", modulePath + "/cluster"},
	"client": {
		"github.com/hashicorp/", "go.etcd.io/", "github.com/gorilla/", "github.com/prometheus/", "github.com/minio/", "google.golang.org/",
		modulePath + "/cluster", modulePath + "/httpapi", modulePath + "/fsm",
	},
	// Decisions about health take plain facts, and know neither raft nor the messages between nodes.
	"cluster/internal/health": {"github.com/hashicorp/", "google.golang.org/", "net", "context", modulePath + "/cluster/storage", modulePath + "/fsm"},
	// The product has no fault injector and no checker of histories.
	"cmd/onced": {modulePath + "/internal/lab/", "github.com/anishathalye/porcupine"},
	// The middleware is linked by other people's services, as the client is.
	"gateway": {
		"github.com/hashicorp/", "go.etcd.io/", "github.com/gorilla/", "github.com/prometheus/", "github.com/minio/", "google.golang.org/",
		modulePath + "/cluster", modulePath + "/httpapi", modulePath + "/fsm",
	},
}

func goListWords(t *testing.T, args ...string) []string {
	t.Helper()
	return strings.Fields(strings.Join(goListLines(t, args...), " "))
}

func goListLines(t *testing.T, args ...string) []string {
	t.Helper()
	out, err := exec.Command("go", append([]string{"list"}, args...)...).Output()
	if err != nil {
		t.Fatalf("go list %v: %v", args, err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// folderOfPackage returns the folder under which allowedImports lists a package, or "" if it is of another module.
func folderOfPackage(pkg string) string {
	rest, ok := strings.CutPrefix(pkg, modulePath+"/")
	if !ok {
		return ""
	}
	parts := strings.Split(rest, "/")
	for _, parent := range []string{
		"cmd/onced/internal/cli/", "cmd/onced/internal/", "cluster/internal/", "cluster/", "gateway/internal/", "internal/lab/", "internal/", "cmd/",
	} {
		if below, ok := strings.CutPrefix(rest, parent); ok {
			name, _, _ := strings.Cut(below, "/")
			return parent + name
		}
	}
	return parts[0]
}

func TestPackagesImportOnlyWhatIsAllowed(t *testing.T) {
	t.Parallel()
	imports := map[string][]string{} // of each package that the module needs
	var own []string
	const format = `{{.ImportPath}} {{join .Imports " "}}`
	product := goListLines(t, "-deps", "-f", format, "./...")
	tests := goListLines(t, "-C", "test", "-f", format, "./...")
	for _, line := range slices.Concat(product, tests) {
		words := strings.Fields(line)
		imports[words[0]] = words[1:]
		if folderOfPackage(words[0]) != "" {
			own = append(own, words[0])
		}
	}

	for _, pkg := range own {
		top := folderOfPackage(pkg)
		allowed, known := allowedImports[top]
		if !known {
			t.Errorf("%s: allowedImports does not list the folder %s", pkg, top)
			continue
		}
		for _, imp := range imports[pkg] {
			if to := folderOfPackage(imp); to != "" && to != top && !slices.Contains(allowed, to) {
				t.Errorf("%s imports %s: only %v are allowed", pkg, imp, allowed)
			}
		}
	}

	for top, bars := range forbiddenDependencies {
		reached := map[string]bool{}
		var reach func(pkg string)
		reach = func(pkg string) {
			if !reached[pkg] {
				reached[pkg] = true
				for _, imp := range imports[pkg] {
					reach(imp)
				}
			}
		}
		for _, pkg := range own {
			if strings.HasSuffix(pkg, "/clitest") { // it is reached if more than tests import it
				continue
			}
			if pkg == modulePath+"/"+top || strings.HasPrefix(pkg, modulePath+"/"+top+"/") {
				reach(pkg)
			}
		}

		if len(reached) == 0 {
			t.Errorf("forbiddenDependencies lists the folder %s, which has no packages", top)
		}
		for dep := range reached {
			for _, bar := range bars {
				if dep == bar || strings.HasSuffix(bar, "/") && strings.HasPrefix(dep, bar) ||
					strings.HasPrefix(bar, modulePath) && strings.HasPrefix(dep, bar) {
					t.Errorf("%s depends on %s, which is forbidden even through other packages", top, dep)
				}
			}
		}
	}
}
