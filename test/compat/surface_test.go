package compat

import (
	_ "embed"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/openapitest"
)

//go:embed intended-changes.txt
var intendedChanges string

// nameSet is a part of the public surface.
type nameSet map[string]bool

// findNamesByPattern returns the texts of the pattern's last group.
func findNamesByPattern(pattern, text string) nameSet {
	found := nameSet{}
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found[m[len(m)-1]] = true
	}
	return found
}

func (n nameSet) without(other nameSet) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n)), func(name string) bool { return other[name] })
}

// assertReleasedNamesStillExist checks that each name of the release still exists, unless intended-changes.txt
// has the line "removed: NAME". known must be among them, which shows that they were found at all.
func assertReleasedNamesStillExist(t *testing.T, known string, was, now nameSet) {
	t.Helper()
	if !was[known] {
		t.Errorf("%q is not among the release's %d names", known, len(was))
	}
	for _, name := range was.without(now) {
		if !strings.Contains(intendedChanges, "\nremoved: "+name+"\n") {
			t.Errorf("the release has %q, and this version does not", name)
		}
	}
}

// addCommandsAndFlags adds a command with its flags and subcommands, as the help lists them.
func (n nameSet) addCommandsAndFlags(t *testing.T, program string, command ...string) nameSet {
	_, help, _ := strings.Cut(mustRun(t, program, append(command, "--help")...), "Usage:\n")
	for _, section := range strings.Split(help, "\n\n")[1:] {
		heading, _, _ := strings.Cut(section, "\n")
		switch {
		case strings.HasSuffix(heading, "Flags:"):
			for _, m := range regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)`).FindAllStringSubmatch(section, -1) {
				n[strings.TrimSpace(strings.Join(append(command, m[1]), " "))] = true
				n[strings.Join(append(command, m[2]), " ")] = true
			}
			n[strings.Join(command, " ")] = true
		case heading == "Examples:", heading == "Aliases:", strings.HasPrefix(heading, " "):
		default:
			for sub := range findNamesByPattern(`(?m)^  ([a-z][\w-]*) `, section) {
				n.addCommandsAndFlags(t, program, append(slices.Clone(command), sub)...)
			}
		}
	}
	return n
}

// acceptsCommandOrFlag reports whether a command or flag exists, though the help may hide it or list it as an alias.
func acceptsCommandOrFlag(program, name string) bool {
	command, _, _ := strings.Cut(" "+name, " -")
	alias := `^Aliases:\n  .*, ` + command[strings.LastIndex(command, " ")+1:] + `(,|$)`
	usage := regexp.MustCompile(`(?m)^  ` + filepath.Base(program) + command + `( |$)|` + alias)
	if out, _ := exec.Command(program, strings.Fields(command+" --help")...).CombinedOutput(); !usage.Match(out) {
		return false
	}
	out, err := exec.Command(program, strings.Fields(command+" --help"+strings.TrimPrefix(" "+name, command))...).CombinedOutput()
	return err == nil || strings.Contains(string(out), "needs an argument")
}

func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	compare := func(t *testing.T, known, released, program string) {
		was, now := nameSet{}.addCommandsAndFlags(t, released), nameSet{}.addCommandsAndFlags(t, program)
		for _, name := range was.without(now) {
			now[name] = acceptsCommandOrFlag(program, name)
		}
		assertReleasedNamesStillExist(t, known, was, now)
	}
	r := newestRelease()
	compare(t, "ns set --ttl", r.buildOnced(t), nodetest.BuildOnced(t))
	folder := filepath.Dir(r.buildOnced(t))
	mustRun(t, "../../scripts/build/go-in.sh", folder+"/source", "build", "-buildvcs=false", "-o", folder, "./cmd/onced-chaos")
	compare(t, "check", folder+"/onced-chaos", buildOncedWithClockFile(t)+"-chaos")
}

// findNamesInSource finds names in the Go source of a tree. Not all show in a running program.
func findNamesInSource(t *testing.T, tree, pattern string) nameSet {
	args := []string{"-rhoE", "--include=*.go", "--exclude=*_test.go", "--exclude-dir=chaos", "--exclude-dir=bench", "--exclude-dir=nodetest", pattern}
	for _, folder := range []string{"client", "cluster", "cmd", "gateway", "httpapi", "internal"} {
		args = append(args, filepath.Join(tree, folder))
	}
	return findNamesByPattern(pattern, mustRun(t, "grep", args...))
}

func TestReleasedSettingsStillExist(t *testing.T) {
	r := newestRelease()
	ofServer := func(program string) nameSet {
		return findNamesByPattern(`(?m)^([\w-]+) = `, mustRun(t, program, "config", "show", "--data-dir", t.TempDir()))
	}
	assertReleasedNamesStillExist(t, "node-id", ofServer(r.buildOnced(t)), ofServer(nodetest.BuildOnced(t)))
	tree := filepath.Dir(r.buildOnced(t)) + "/source"
	const key = `(toml:|\skey: +)"([a-z-]+)` // a field's tag, or a row of the gateway's options
	for known, pattern := range map[string]string{"key-mode": key, "ONCED_ENDPOINTS": `"(ONCED_[A-Z_]+)["=]`} {
		assertReleasedNamesStillExist(t, known, findNamesInSource(t, tree, pattern), findNamesInSource(t, "../..", pattern))
	}
}

// apiSurface is what a caller may send and read, and what it must send.
type apiSurface struct{ offered, required nameSet }

func readAPISurface(t *testing.T, tree string) apiSurface {
	a := apiSurface{nameSet{}, nameSet{}}
	source := must(os.ReadFile(tree + "/httpapi/openapi.yaml"))(t)
	for r, op := range must(openapitest.Read(source))(t).Operations {
		route := r.Method + " " + r.Path
		a.offered[route], a.offered[route+" as "+op.ID] = true, true

		for _, p := range op.Parameters {
			at := route + " " + p.In + " " + p.Name
			a.addSchema(at, p.Schema.Schema, true)
			if a.offered[at+" as boolean"] { // in a URL that is text
				a.offered[at+" as string"], a.offered[at+" = true"], a.offered[at+" = false"] = true, true, true
			}
			if p.AllowEmpty {
				a.offered[at+" = "] = true
			}
			if p.Required {
				a.required[route+" needs "+p.Name] = true
			}
		}

		if op.Body != nil {
			a.addBodySchemas(route+" body", op.Body.Content, true)
		}
		for status, res := range op.Responses {
			a.offered[route+" "+status] = true
			for header := range res.Headers {
				a.offered[route+" "+status+" header "+header] = true
			}
			a.addBodySchemas(route+" "+status, res.Content, false)
		}
	}
	return a
}

func (a apiSurface) addBodySchemas(at string, content openapitest.Content, sent bool) {
	for _, form := range content {
		if form.Schema != nil {
			a.addSchema(at, form.Schema.Schema, sent)
		}
	}
}

// schemaTypes returns the types that a schema names, or all if it allows any JSON.
func schemaTypes(s *jsonschema.Schema) []string {
	switch {
	case s.Types != nil:
		return s.Types.ToStrings()
	case s.Ref == nil && s.Enum == nil && s.Const == nil && len(s.AllOf)+len(s.AnyOf)+len(s.OneOf) == 0:
		return []string{"object", "array", "string", "number", "boolean", "null"}
	}
	return nil
}

func (a apiSurface) addSchema(at string, s *jsonschema.Schema, sent bool) {
	if s == nil {
		return
	}

	a.offered[at] = true
	a.addSchema(at, s.Ref, sent)
	for _, kind := range schemaTypes(s) {
		a.offered[at+" as "+kind] = true
	}
	if s.Enum != nil {
		for _, value := range s.Enum.Values {
			a.offered[fmt.Sprint(at, " = ", value)] = true
		}
	}

	if op := s.Properties["op"]; op != nil && op.Const != nil { // what a new kind of item needs is no new demand
		at = fmt.Sprint(at, " of ", *op.Const)
		a.offered[at] = true
	}
	for _, name := range s.Required {
		if sent {
			a.required[at+" needs "+name] = true
		} else {
			a.offered[at+" always has "+name] = true
		}
	}

	for name, member := range s.Properties {
		a.addSchema(at+"."+name, member, sent)
	}
	for _, part := range slices.Concat(s.AllOf, s.AnyOf, s.OneOf) {
		a.addSchema(at, part, sent)
	}
	a.addSchema(at+"[]", s.Items2020, sent)
	if others, ok := s.AdditionalProperties.(*jsonschema.Schema); ok {
		a.addSchema(at+".*", others, sent)
	}
}

// The tests of httpapi check the server against this document.
func TestHTTPAPIStaysCompatibleWithReleases(t *testing.T) {
	r := newestRelease()
	was, now := readAPISurface(t, filepath.Dir(r.buildOnced(t))+"/source"), readAPISurface(t, "../..")
	assertReleasedNamesStillExist(t, "POST /v1/namespaces/{ns}/reserve 201.token", was.offered, now.offered)
	for _, demand := range now.required.without(was.required) {
		if at, _, _ := strings.Cut(demand, " needs "); was.offered[at] {
			t.Errorf("the API requires something that the release did not: %s", demand)
		}
	}
}

// scrapeMetricLabels returns the type and the labels of each metric of a cluster and a gateway.
func scrapeMetricLabels(t *testing.T, r release, program string) map[string]nameSet {
	d := newDeployment(t, r, nodetest.FreePortBlock(t)).writeConfigs()
	d.startAndAwaitNodes(program, 1, 2, 3)
	defer d.killNodes()
	d.makeNamespaces()
	_, url, admin, _ := d.startGateway(program)
	sendRequest("POST", url+"/orders", "{}", "Idempotency-Key", "key-json")
	metrics := map[string]nameSet{}
	for _, base := range append(nodetest.Endpoints(d.port), admin) {
		page := sendRequest("GET", base+"/metrics", "", "Authorization", "Bearer "+adminToken)
		for _, m := range regexp.MustCompile(`(?m)^# TYPE (onced_\w+) (\w+)\n(.*)`).FindAllStringSubmatch(string(page.Body), -1) {
			metrics[m[1]] = findNamesByPattern(`[{,](\w+=)"`, m[3])
			metrics[m[1]][m[2]] = true
		}
	}
	if !metrics["onced_request_duration_seconds"]["histogram"] {
		t.Fatalf("the metrics were not read: %v", metrics)
	}
	return metrics
}

func TestReleasedMetricsAndLabelsStillExist(t *testing.T) {
	r := newestRelease()
	const pattern = `"(onced_[a-z_]*[a-z])"`
	assertReleasedNamesStillExist(t, "onced_request_duration_seconds",
		findNamesInSource(t, filepath.Dir(r.buildOnced(t))+"/source", pattern),
		findNamesInSource(t, "../..", pattern))
	was := scrapeMetricLabels(t, r, r.buildOnced(t))
	for name, now := range scrapeMetricLabels(t, r, nodetest.BuildOnced(t)) {
		if gone := was[name].without(now); len(gone) > 0 {
			t.Errorf("the metric %s has lost the release's type or labels %v", name, gone)
		}
	}
}
