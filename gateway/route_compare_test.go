package gateway

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/pathmatch"
	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/internal/lab/nodetest"
)

// parseRoutes reads routes such as "/pay?v=2 ns=a key=body:/id,query:id optional; /* methods=".
func parseRoutes(text string) (rules []Rule) {
	for route := range strings.SplitSeq(text, ";") {
		var r Rule
		words := strings.Fields(route)
		r.Path, r.Query, _ = strings.Cut(words[0], "?")
		for _, word := range words[1:] {
			name, value, _ := strings.Cut(word, "=")
			list := strings.Fields(strings.ReplaceAll(value, ",", " "))
			switch name {
			case "ns":
				r.Namespace = value
			case "methods":
				r.Methods = list
			case "key":
				r.Keys = nil
				for _, source := range list {
					kind, name, _ := strings.Cut(source, ":")
					r.Keys = append(r.Keys, KeySource{kind, name})
				}
			case "key-mode":
				r.KeyMode = value
			case "optional":
				r.KeyOptional = true
			case "observe":
				r.Mode = Observe
			case "webhook":
				r.Webhook = &Webhook{Preset: "webhook"}
			case "caller":
				r.Caller.Kind, r.Caller.Name, _ = strings.Cut(value, ":")
			case "preserve-host":
				r.PreserveHost = true
			case "action-header":
				r.ActionHeader = true
			default:
				panic("unknown setting " + word)
			}
		}
		rules = append(rules, r)
	}
	return rules
}

func TestCompareRules_NamesTheRouteAndTheSetting(t *testing.T) {
	t.Parallel()
	const moves, warns, rest = "moves: ", "warns: ", "; /* methods="
	for _, c := range []struct{ before, after, want string }{
		{"/pay ns=a", "/pay", moves + "route /pay: namespace changes from a to default (example: POST /pay)"},
		{"/pay/* ns=a", "/pay/sepa; /pay/* ns=a", moves + "route /pay/sepa takes requests from /pay/*: namespace"},
		{"/pay/sepa; /pay/* ns=a", "/pay/* ns=a", moves + "route /pay/* takes requests from /pay/sepa: namespace"},
		{"/pay", "/pay; /pay?v=2 ns=a", moves + "route /pay?v=2 takes requests from /pay"},
		{"/o/{id} ns=a; /*", "/o/{id} ns=a; /* methods=*", moves + "route /o/{id} takes requests from /*"},
		{"/v{n}/pay", "/{n}.beta/pay ns=a; /v{n}/pay", moves + "route /{n}.beta/pay takes"},
		{"/pay key=body:/id", "/pay key=join:text:order+body:/id", moves + "route /pay: key changes from body:/id to join:"},
		{"/{a}/{b} key=path:a", "/{b}/{a} key=path:a", moves + "route /{b}/{a} takes requests from /{a}/{b}: key changes"},
		{"/pay key=body:/id", "/pay key=body:/id,join:text:order+body:/id", moves + "route /pay: key changes"},
		{"/pay", "/pay key-mode=/m", moves + "route /pay: key-mode changes from none to /m"},
		{"/pay key=fingerprint:trade", "/pay key=body:/id,fingerprint:trade", moves + "route /pay: key changes"},

		{"/pay" + rest, "/pay/*" + rest, warns + "route /* takes requests from /pay: with methods = [], requests pass unguarded"},
		{"/pay", "/pay observe ns=a", warns + "route /pay: mode changes to observe"},
		{"/pay", "/pay methods=POST", warns + "route /pay: with methods = [POST], requests pass unguarded (example: PUT /pay)"},
		{"/pay caller=whoami:http://a.example/me#/id", "/pay preserve-host", warns + "route /pay: preserve-host changes"},
		{"/pay methods=literal:CHARGE,POST", "/pay methods=POST", warns + "route /pay: with methods = [POST], requests pass unguarded (example: CHARGE"},
		{"/pay methods=PSOT,PUT", "/pay methods=POST", warns + "route /pay: with methods = [POST], requests pass unguarded (example: PUT"},
		{"literal:/o/${id}" + rest, "/* methods=", warns + "route /* takes requests from /o/${id}"},
		{"/pay; /tip", "/pay", warns + "route /tip: requests that it guarded match no route"},
		{"/pay key=query:a,query:b", "/pay key=query:a optional", warns + "route /pay: key changes"},
		{"/pay key=body:/id", "/pay key=body:/id,query:id", warns + "route /pay: key changes"},
		{"/pay action-header", "/pay", warns + "route /pay: action-header is no longer set"},
		{"/pay/* action-header", "/pay/sepa; /pay/* action-header", warns + "route /pay/sepa takes requests from /pay/*: action-header"},
		{"/pay action-header caller=whoami:http://a.example/me#/id", "/pay preserve-host", warns + "route /pay: preserve-host changes, " +
			"so callers get other keys if their identity at whoami depends on Host; action-header is no longer set"},

		{"/pay action-header", "/pay action-header", ""},
		{"/pay", "/pay action-header", ""},
		{"/pay" + rest, "/pay; /tip ns=a" + rest, ""},
		{"/api?do=pay", "/api?do=tip ns=a; /api?do=pay", ""},
		{"/pay", "/PAY/ ns=default caller=none optional key=header:idempotency-key", ""},
		{"/pay observe", "/pay ns=a", ""},
		{"/pay methods=PSOT", "/pay methods=POST", ""},
		{"/o/${id}" + rest, "/o/{id} ns=a" + rest, ""},
		{"/pay\u200b" + rest, "/pay" + rest, ""},
		{"/a; /b/*" + rest, "/b/*; /a" + rest, ""},
		{"/pay/*" + rest, "/pay/sepa/*; /pay/{id}; /pay/* methods=*" + rest, ""},
		{"/pay key=query:id", "/pay key=body:/id,query:id", ""},
		{"/o/{id} key=path:id" + rest, "/o/:order key=path:order" + rest, ""},
		{"/o/{id} ns=hidden; /*", "/*", ""},
		{"/pay/* ns=a", "/pay/sepa ns=a; /pay/* ns=a", ""},
	} {
		changes, err := CompareRules(parseRoutes(c.before), parseRoutes(c.after), "default")
		got := ""
		for _, change := range changes {
			got += map[bool]string{true: moves, false: warns}[change.MovesKeys] + change.Description
		}
		if err != nil || len(changes) != min(1, len(c.want)) || !strings.HasPrefix(got, c.want) {
			t.Errorf("from %q to %q: got %q, %v; want %q", c.before, c.after, got, err, c.want)
		}
	}
}

func TestCompareRules_TellsARuleThatOptsOutFromOneThatOnlyCatches(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		before, after string
		want          OptOut
	}{
		{"/a; /pay", "/a; /pay methods=", OptOut{1, "methods"}},
		{"/*", "/login methods=; /*", OptOut{0, "methods"}},
		{"/o/{id}/pay", "/o/:order/pay methods=", OptOut{0, "methods"}},
		{"/pay", "/pay; /pay?dry=1 methods=", OptOut{1, "methods"}},
		{"/pay?v=2", "/pay?v=2 observe", OptOut{0, "mode"}},
		{"/pay/*", "/pay/* observe methods=", OptOut{0, "mode"}},
		{"/*", "/new/* observe; /* methods=*", OptOut{0, "mode"}},

		{"/pay/*", "/pay/* methods=", OptOut{}},
		{"/* methods=*", "/{page} methods=; /* methods=*", OptOut{}},
		{"/pay; /{page} methods=", "/pya; /{page} methods=", OptOut{}},
		{"/pay; /* observe", "/pya; /* observe", OptOut{}},
		{"/pay; /pay/* observe", "/pay/* observe; /* observe", OptOut{}},
		{"/{l}/pay methods=*", "/en/* observe; /{l}/pay methods=*", OptOut{}},
		{"/pay?v=2; /pay methods=", "/pay methods=", OptOut{}},
		{"/pay", "/pay methods=POST", OptOut{}},
		{"/pay", "/pay ns=a", OptOut{}},
		{"/pay", "/tip methods=", OptOut{}},
	} {
		changes, err := CompareRules(parseRoutes(c.before), parseRoutes(c.after), "default")
		if err != nil || len(changes) == 0 || changes[len(changes)-1].OptOut != c.want {
			t.Errorf("from %q to %q: got %+v, %v; want %+v", c.before, c.after, changes, err, c.want)
		}
	}
}

func drawOneOf(rng *rand.Rand, choices string) string {
	all := strings.Split(choices, "|")
	return all[rng.IntN(len(all))]
}

func drawRoutePath(rng *rand.Rand) string {
	path := ""
	for range rng.IntN(3) {
		path += "/" + drawOneOf(rng, "a|a|B|ab|{id}|{id}|:n|[id]|a{n}|{n}b|{m}-{n}")
	}
	return cmp.Or(path+drawOneOf(rng, "|||/|/*|/*|/{rest...}"), "/*") + drawOneOf(rng, "||||||?v=1|?v=2|?w=1")
}

func drawRouteSetting(rng *rand.Rand) string {
	const sources = "header:K|query:k|body:/k|body:/l|path:id|fingerprint:trade|join:text:t+body:/k|join:header:K+body:/k"
	switch rng.IntN(4) {
	case 0:
		return " key=" + drawOneOf(rng, sources) + "," + drawOneOf(rng, "||||"+sources)
	case 1:
		return " methods=" + drawOneOf(rng, "|*|*|POST|PUT|POST,GET")
	}
	return " " + drawOneOf(rng, "ns=a|ns=b|ns=default|optional|observe|key-mode=/mode|webhook")
}

func drawRoute(rng *rand.Rand) string {
	return drawRoutePath(rng) + drawRouteSetting(rng) + drawRouteSetting(rng)
}

func editRoutes(rng *rand.Rand, routes []string) []string {
	routes, i := slices.Clone(routes), rng.IntN(len(routes))
	switch rng.IntN(6) {
	case 0:
		return slices.Insert(routes, i, drawRoute(rng))
	case 1:
		return slices.Delete(routes, i, i+1)
	case 2:
		routes[0], routes[i] = routes[i], routes[0]
	case 3:
		routes[i] = drawRoutePath(rng) + routes[i][strings.Index(routes[i], " "):]
	case 4:
		routes[i] = strings.ReplaceAll(routes[i], "key=", "key="+drawOneOf(rng, "header:K,|body:/l,|fingerprint:trade,"))
	default:
		routes[i] += drawRouteSetting(rng)
	}
	return routes
}

func drawRequest(rng *rand.Rand) (q *http.Request, body string) {
	q = &http.Request{Method: drawOneOf(rng, "POST|POST|post|PUT|DELETE|GET|OPTIONS"), URL: &url.URL{}, Header: http.Header{}}
	for range rng.IntN(4) {
		q.URL.Path += "/" + drawOneOf(rng, "a|A|b|ab|a1|1b|a-b|1-2|7|:n")
	}
	q.URL.Path = cmp.Or(q.URL.Path+drawOneOf(rng, "||/"), "/")
	q.URL.RawQuery = drawOneOf(rng, "|v=1&|v=2&") + drawOneOf(rng, "|w=1&") + drawOneOf(rng, "|k=7|k=8")
	for _, header := range [][2]string{{"K", "|7|9"}, {"Idempotency-Key", "7|10"}, {"X-Http-Method", "||||PUT|POST"}} {
		if value := drawOneOf(rng, header[1]); value != "" {
			q.Header.Set(header[0], value)
		}
	}

	const trade = `"exchange":"x","symbol":"y","action":"buy","quantity":1}`
	body = drawOneOf(rng, `|k=11|k=7&mode=test|{"k":7,"l":7}|{"k":12,"mode":"test",`+trade+`|{"l":13,`+trade)
	if q.ContentLength = int64(len(body)); strings.HasPrefix(body, "k=") {
		q.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	return q, body
}

// routeRequest takes the steps of Guard.serve. It returns "refused", "passes", or the namespace and key.
func routeRequest(set *ruleset, q *http.Request, body string) (*Rule, string) {
	r := set.chooseRule(q, false)
	switch {
	case r == nil, r.Mode == Enforce && r.rejectAmbiguousHeaders(q) != nil:
		return r, "refused"
	case r.Mode == Observe, !r.guardsRequest(q), r.canPassWithoutKey(q):
		return r, "passes"
	}

	id, e := r.extractKey(&payload.Request{HTTP: q, Body: []byte(body)})
	switch {
	case id.absent && r.KeyOptional:
		return r, "passes"
	case e != nil:
		return r, "refused"
	case id.fingerprint != nil:
		id.key, _ = id.fingerprint.Form()
	}
	return r, cmp.Or(r.Namespace, "default") + " " + id.key
}

func TestCompareRules_ReportsEveryRequestThatLosesItsKey(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for seed := range uint64(nodetest.ShortOrLong(600, 10_000)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		before := []string{drawRoute(rng), drawRoute(rng), drawRoute(rng), drawRoute(rng)}[rng.IntN(3):]
		after := editRoutes(rng, before)
		if rng.IntN(2) == 0 {
			before, after = after, before
		}
		old, _ := buildRuleset(parseRoutes(strings.Join(before, ";")))
		next, _ := buildRuleset(parseRoutes(strings.Join(after, ";")))
		if old == nil || next == nil {
			continue
		}
		if changes, err := compareRulesets(old, old, "default"); changes != nil || err != nil {
			t.Fatalf("seed %d: %q differs from itself: %v, %v", seed, before, changes, err)
		}

		changes, _ := compareRulesets(old, next, "default")
		for range 200 {
			q, body := drawRequest(rng)
			was, from := routeRequest(old, q, body)
			now, to := routeRequest(next, q, body)
			if from == "refused" || from == "passes" || to == "refused" || to == from {
				continue
			}

			routes := "route " + now.pathAndQuery()
			if was.pathAndQuery() != now.pathAndQuery() {
				routes += " takes requests from " + was.pathAndQuery()
			}
			reports := func(c RuleChange) bool {
				return strings.HasPrefix(c.Description, routes+": ") && (c.MovesKeys ||
					to == "passes" && strings.Contains(c.Description, "pass unguarded") ||
					to != "passes" && strings.HasPrefix(body, "k=") && strings.Contains(c.Description, "a form"))
			}
			if !slices.ContainsFunc(changes, reports) {
				t.Fatalf("seed %d: from %q to %q, %s %s %v %s goes from %q to %q, but the changes are %v",
					seed, before, after, q.Method, q.URL, q.Header, body, from, to, changes)
			}
			seen[fmt.Sprintf("passes %t, other route %t", to == "passes", was.Path != now.Path)]++
		}
	}
	if t.Log(seen); len(seen) != 4 {
		t.Error("the requests lack a kind of change")
	}
}

// Some sampled path matches exactly the patterns that any given path does.
func FuzzSamplePaths(f *testing.F) {
	f.Add("/a{x}", "/{x}b", "/a{x}b", "/ab")
	f.Add("/en/*", "/{language}/pay", "/{a}-{b}/[id].json", "/EN/pay/")
	f.Add("/a/*", "/a", "/", "/a/")
	f.Fuzz(func(t *testing.T, a, b, c, path string) {
		set, err := buildRuleset([]Rule{{Path: a}, {Path: b}, {Path: c}})
		if all := a + b + c + path; err != nil || !strings.HasPrefix(path, "/") || !isUnambiguousPath(path) ||
			len(all) > 100 || strings.ContainsFunc(all, func(c rune) bool { return c > '~' }) {
			return
		}
		matches := func(path string) (by [3]bool) {
			for i := range by {
				by[i] = set.rules[i].patterns[pathmatch.Extended].Matches(strings.Split(path, "/"))
			}
			return by
		}
		samples, err := samplePathsOfRules(set.rules)
		if want := matches(path); want != [3]bool{} && !slices.ContainsFunc(samples, func(s string) bool { return matches(s) == want }) {
			t.Errorf("none of %q (error %v) matches %q, %q and %q as %q does", samples, err, a, b, c, path)
		}
	})
}

func TestSetRules_AppliesOtherKeysWithAWarning(t *testing.T) {
	t.Parallel()
	unused, err := client.New(client.WithEndpoints("http://127.0.0.1:1"), client.WithNamespace("shop"))
	if err != nil {
		t.Fatal(err)
	}
	defer unused.Close()
	var log strings.Builder
	g, err := New(Config{Client: unused, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err == nil {
		err = g.SetRules(parseRoutes("/* ns=other"))
	}
	if err != nil || !strings.Contains(log.String(), "namespace changes from shop to other") {
		t.Errorf("SetRules returned %v and logged %q, want only a warning of the namespace", err, &log)
	}
}

func BenchmarkCompareRulesWith300Routes(b *testing.B) {
	text := ""
	for i := range 100 {
		text += fmt.Sprintf("/api/things%d; /api/things%[1]d/{id}/pay; /{language}/action%[1]d/*;", i)
	}
	rules := parseRoutes(text + "/* methods=")
	for b.Loop() {
		if _, err := CompareRules(rules, rules, "default"); err != nil {
			b.Fatal(err)
		}
	}
}
