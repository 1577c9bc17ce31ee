package compat

import (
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

// names is a part of the public surface.
type names map[string]bool

// matches returns the texts of the pattern's last group.
func matches(pattern, text string) names {
	found := names{}
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found[m[len(m)-1]] = true
	}
	return found
}

func (n names) without(other names) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n)), func(name string) bool { return other[name] })
}

// kept checks that each name of the release still exists. known must be among them, which shows
// that they were found at all.
func kept(t *testing.T, known string, was, now names) {
	t.Helper()
	if !was[known] {
		t.Errorf("%q is not among the release's %d names", known, len(was))
	}
	for _, name := range was.without(now) {
		t.Errorf("the release has %q, and this version does not", name)
	}
}

// commandLine adds a command with its flags and subcommands, as the help lists them.
func (n names) commandLine(t *testing.T, program string, command ...string) names {
	_, help, _ := strings.Cut(run(t, program, append(command, "--help")...), "Usage:\n")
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
			for sub := range matches(`(?m)^  ([a-z][\w-]*) `, section) {
				n.commandLine(t, program, append(slices.Clone(command), sub)...)
			}
		}
	}
	return n
}

// accepts reports whether a command or flag exists, though the help may hide it or list it as an alias.
func accepts(program, name string) bool {
	command, _, _ := strings.Cut(" "+name, " -")
	alias := `^Aliases:\n  .*, ` + command[strings.LastIndex(command, " ")+1:] + `(,|$)`
	usage := regexp.MustCompile(`(?m)^  ` + filepath.Base(program) + command + `( |$)|` + alias)
	if out, _ := exec.Command(program, strings.Fields(command+" --help")...).CombinedOutput(); !usage.Match(out) {
		return false
	}
	out, err := exec.Command(program, strings.Fields(command+" --help"+strings.TrimPrefix(" "+name, command))...).CombinedOutput()
	return err == nil || strings.Contains(string(out), "needs an argument")
}

func TestCommandsAndFlags(t *testing.T) {
	compare := func(t *testing.T, known, released, program string) {
		was, now := names{}.commandLine(t, released), names{}.commandLine(t, program)
		for _, name := range was.without(now) {
			now[name] = accepts(program, name)
		}
		kept(t, known, was, now)
	}
	eachBuiltRelease(t, release.rolls, func(t *testing.T, r release) {
		compare(t, "ns set --ttl", r.onced(t), nodetest.Onced(t))
		folder := filepath.Dir(r.onced(t))
		run(t, "go", "build", "-C", folder+"/source", "-buildvcs=false", "-o", folder, "./cmd/onced-chaos")
		compare(t, "check", folder+"/onced-chaos", withClock(t)+"-chaos")
	})
}

// inSource finds names in the Go source of a tree. Not all show in a running program.
func inSource(t *testing.T, tree, pattern string) names {
	args := []string{"-rhoE", "--include=*.go", "--exclude=*_test.go", "--exclude-dir=chaos", "--exclude-dir=bench", "--exclude-dir=nodetest", pattern}
	for _, folder := range []string{"client", "cluster", "cmd", "gateway", "httpapi", "internal"} {
		args = append(args, filepath.Join(tree, folder))
	}
	return matches(pattern, run(t, "grep", args...))
}

func TestSettings(t *testing.T) {
	eachBuiltRelease(t, release.rolls, func(t *testing.T, r release) {
		ofServer := func(program string) names {
			return matches(`(?m)^([\w-]+) = `, run(t, program, "config", "show", "--data-dir", t.TempDir()))
		}
		kept(t, "node-id", ofServer(r.onced(t)), ofServer(nodetest.Onced(t)))
		tree := filepath.Dir(r.onced(t)) + "/source"
		const key = `(toml:|\skey: +)"([a-z-]+)` // a field's tag, or a row of the gateway's options
		for known, pattern := range map[string]string{"key-mode": key, "ONCED_ENDPOINTS": `"(ONCED_[A-Z_]+)["=]`} {
			kept(t, known, inSource(t, tree, pattern), inSource(t, "../..", pattern))
		}
	})
}

// api is what a caller may send and read, and what it must send.
type api struct{ offered, demanded names }

func readAPI(t *testing.T, tree string) api {
	a := api{names{}, names{}}
	source := must(os.ReadFile(tree + "/httpapi/openapi.yaml"))(t)
	for r, op := range must(openapitest.Read(source))(t).Operations {
		route := r.Method + " " + r.Path
		a.offered[route], a.offered[route+" as "+op.ID] = true, true

		for _, p := range op.Parameters {
			at := route + " " + p.In + " " + p.Name
			a.add(at, p.Schema.Schema, true)
			if a.offered[at+" as boolean"] { // in a URL that is text
				a.offered[at+" as string"], a.offered[at+" = true"], a.offered[at+" = false"] = true, true, true
			}
			if p.AllowEmpty {
				a.offered[at+" = "] = true
			}
			if p.Required {
				a.demanded[route+" needs "+p.Name] = true
			}
		}

		if op.Body != nil {
			a.addContent(route+" body", op.Body.Content, true)
		}
		for status, res := range op.Responses {
			a.offered[route+" "+status] = true
			for header := range res.Headers {
				a.offered[route+" "+status+" header "+header] = true
			}
			a.addContent(route+" "+status, res.Content, false)
		}
	}
	return a
}

func (a api) addContent(at string, content openapitest.Content, sent bool) {
	for _, form := range content {
		if form.Schema != nil {
			a.add(at, form.Schema.Schema, sent)
		}
	}
}

// typesOf returns the types that a schema names, or all if it allows any JSON.
func typesOf(s *jsonschema.Schema) []string {
	switch {
	case s.Types != nil:
		return s.Types.ToStrings()
	case s.Ref == nil && s.Enum == nil && s.Const == nil && len(s.AllOf)+len(s.AnyOf)+len(s.OneOf) == 0:
		return []string{"object", "array", "string", "number", "boolean", "null"}
	}
	return nil
}

func (a api) add(at string, s *jsonschema.Schema, sent bool) {
	if s == nil {
		return
	}

	a.offered[at] = true
	a.add(at, s.Ref, sent)
	for _, kind := range typesOf(s) {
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
			a.demanded[at+" needs "+name] = true
		} else {
			a.offered[at+" always has "+name] = true
		}
	}

	for name, member := range s.Properties {
		a.add(at+"."+name, member, sent)
	}
	for _, part := range slices.Concat(s.AllOf, s.AnyOf, s.OneOf) {
		a.add(at, part, sent)
	}
	a.add(at+"[]", s.Items2020, sent)
	if others, ok := s.AdditionalProperties.(*jsonschema.Schema); ok {
		a.add(at+".*", others, sent)
	}
}

// The tests of httpapi check the server against this document.
func TestRoutes(t *testing.T) {
	eachBuiltRelease(t, release.rolls, func(t *testing.T, r release) {
		was, now := readAPI(t, filepath.Dir(r.onced(t))+"/source"), readAPI(t, "../..")
		kept(t, "POST /v1/namespaces/{ns}/reserve 201.token", was.offered, now.offered)
		for _, demand := range now.demanded.without(was.demanded) {
			if at, _, _ := strings.Cut(demand, " needs "); was.offered[at] {
				t.Errorf("the API requires something that the release did not: %s", demand)
			}
		}
	})
}

// scrape returns the type and the labels of each metric of a cluster and a gateway.
func scrape(t *testing.T, r release, program string) map[string]names {
	s := newSite(t, r, nodetest.FreeBlock(t)).configure()
	s.start(program, 1, 2, 3)
	defer s.kill()
	s.makeNamespaces()
	_, url, admin, _ := s.gateway(program)
	send("POST", url+"/orders", "{}", "Idempotency-Key", "key-json")
	metrics := map[string]names{}
	for _, base := range append(nodetest.Endpoints(s.port), admin) {
		page := send("GET", base+"/metrics", "", "Authorization", "Bearer "+adminToken)
		for _, m := range regexp.MustCompile(`(?m)^# TYPE (onced_\w+) (\w+)\n(.*)`).FindAllStringSubmatch(string(page.Body), -1) {
			metrics[m[1]] = matches(`[{,](\w+=)"`, m[3])
			metrics[m[1]][m[2]] = true
		}
	}
	if !metrics["onced_request_duration_seconds"]["histogram"] {
		t.Fatalf("the metrics were not read: %v", metrics)
	}
	return metrics
}

func TestMetrics(t *testing.T) {
	eachBuiltRelease(t, release.rolls, func(t *testing.T, r release) {
		const pattern = `"(onced_[a-z_]*[a-z])"`
		kept(t, "onced_request_duration_seconds", inSource(t, filepath.Dir(r.onced(t))+"/source", pattern), inSource(t, "../..", pattern))
		was := scrape(t, r, r.onced(t))
		for name, now := range scrape(t, r, nodetest.Onced(t)) {
			if gone := was[name].without(now); len(gone) > 0 {
				t.Errorf("the metric %s has lost the release's type or labels %v", name, gone)
			}
		}
	})
}
