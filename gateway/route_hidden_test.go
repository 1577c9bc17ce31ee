package gateway

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestHiddenRoutes_AreRefusedWithBothEdits(t *testing.T) {
	t.Parallel()
	const deleteIt, moves = "behaviour, delete this route", "retries of earlier requests would run again"
	for routes, want := range map[string][]string{
		"/o/{id} ns=a; /*":                        {"rule 1", "hidden by the wider route /*", `Methods: []string{"*"}`, moves, deleteIt},
		"/*; /pay ns=a":                           {"rule 2", "its POST, PUT, PATCH, DELETE requests", "list this route before", moves, deleteIt},
		"/* methods=POST; /pay ns=a":              {"its POST requests", `give this route Methods: []string{"PUT", "PATCH", "DELETE"}`},
		"/*; /pay ns=a methods=POST,literal:SELL": {`give this route Methods: []string{"literal:SELL"}`},
		"/*; /login methods=":                     {"rule 2", deleteIt},
		"/*; /new observe":                        {"rule 2", deleteIt},
		"/o/{id}:capture ns=a; /o/{id}":           {"rule 1", "narrow the path", moves, deleteIt},
		"/o/* methods=POST; /o/{id}/* methods=PUT ns=a; /o/{id}/pay methods=POST,PUT ns=a": {"rule 3", `give this route Methods: []string{"PUT"}`},
		"/o/* methods=POST; /* methods=PUT ns=a; /o/{id} methods=POST,PUT ns=a":            {"rule 3", "its POST requests", `[]string{"PUT"}`},
		"/{l}/pay ns=a; /en/*":                   nil,
		"/o/{id}:capture ns=a; /o/{id} observe":  nil,
		"/o/{id}.pdf methods=; /* methods=*":     nil,
		"/o/{id} ns=a; /* methods=*":             nil,
		"/pay ns=a; /*":                          nil,
		"/o/{id}; /*":                            nil,
		"/* observe; /pay ns=a":                  nil,
		"/* methods=; /pay ns=a":                 nil,
		"/* methods=POST; /pay ns=a methods=PUT": nil,
		"/o/* ns=a; /o":                          nil,
		"/o/{id}.pdf methods=; /o/{id}":          nil,
		"/pay?v=2 ns=a; /pay":                    nil,

		"/en/* methods=; /{l}/pay":                   {"rule 2", "route /{l}/pay can pass unguarded, because /en/* matches", "a route for /en/pay before"},
		"/* methods=; /en/{x} methods=; /{l}/pay":    {"rule 3", "a route for /en/pay before", "the settings of /en/{x}"},
		"/en/* methods=; /{l}/o/{id}/*":              {"a route for /en/o/{id3}/* before"},
		"/{n}.beta/pay methods=; /v{n}/pay":          {"a route for /v{id1}.beta/pay before"},
		"/o/{a} methods=PUT; /o/{b} methods=POST":    {"route /o/{b} can pass unguarded, because /o/{a} matches", deleteIt},
		"/en/* observe; /{l}/pay":                    {"because /en/* matches"},
		"/{l}/pay key=body:/id; /en/* optional":      {"because /en/* matches", "their retries would run again"},
		"/{l}/pay; /en/* methods=; /* methods=":      nil,
		"/en/pay; /en/* methods=; /{l}/pay":          nil,
		"/en/pay methods=; /en/* methods=; /{l}/pay": nil,
		"/o/search methods=; /o/{id}; /* methods=":   nil,
		"/pay; /pay?dry=1 methods=; /en/* methods=":  nil,
		"/en/* methods=; /{l}/pay observe":           nil,
		"/{l}/pay key=body:/id; /en/*":               nil,
		"/en/* methods=; /{l}/pay?v=2; /en/pay?v=2":  nil,
		"/o/* methods=; /o; /p methods=; /p/*":       nil,

		"/login methods= key=body:/id; /pay":                           {"rule 1", "its Keys has no effect"},
		"/login methods= key=body:/id; /pay key=body:/id":              nil,
		"/login methods= key=body:/id; /pay methods=POST key=body:/id": nil,
		"/login methods=; /pay key=body:/id":                           nil,
	} {
		err := ValidateRules(parseRoutes(routes))
		if (err == nil) != (want == nil) || slices.ContainsFunc(want, func(part string) bool { return !strings.Contains(fmt.Sprint(err), part) }) {
			t.Errorf("%s: error = %v, want %q in it", routes, err, want)
		}
	}
}

var (
	advisedMethods  = regexp.MustCompile(`give this route Methods: \[\]string\{(.*)\}`)
	advisedNewRoute = regexp.MustCompile(`add a route for (\S+) before.*the settings of (\S+?)\.?( |$)`)
)

// keepTodaysBehaviour makes the edit that a refusal gives for that.
func keepTodaysBehaviour(rules []Rule, refusal *RuleError) []Rule {
	rules = slices.Clone(rules)
	if m := advisedMethods.FindStringSubmatch(refusal.Error()); m != nil {
		rules[refusal.Index].Methods = strings.Split(strings.ReplaceAll(m[1], `"`, ""), ", ")
		return rules
	}
	if m := advisedNewRoute.FindStringSubmatch(refusal.Error()); m != nil {
		added := rules[slices.IndexFunc(rules, func(r Rule) bool { return r.Path == m[2] })]
		added.Path = m[1]
		return slices.Insert(rules, 0, added)
	}
	return slices.Delete(rules, refusal.Index, refusal.Index+1)
}

func TestHiddenRoutes_TheEditThatKeepsTheBehaviourPassesTheComparison(t *testing.T) {
	t.Parallel()
	paths := []string{"/*", "/o/*", "/o/{id}", "/o/{id}/pay", "/o/{id}:capture", "/o/new", "/{l}/new", "/en/*", "/{l}/o/{id}"}
	settings := []string{"", "", "methods=", "methods=*", "methods=POST", "methods=PUT,DELETE", "observe", "optional"}
	random, refused := rand.New(rand.NewPCG(1, 2)), 0
	for range 300 {
		var routes []string
		for _, i := range random.Perm(len(paths))[:2+random.IntN(2)] {
			routes = append(routes, fmt.Sprint(paths[i], " ns=n", i, " ", settings[random.IntN(len(settings))]))
		}
		old := parseRoutes(strings.Join(routes, ";"))

		edited := old
		for edits := 0; ; edits++ {
			refusal, ok := errors.AsType[*RuleError](ValidateRules(edited))
			if !ok {
				break
			}
			if _, isMistake := refusal.Err.(*MistakeError); !isMistake || edits == 5 {
				t.Errorf("%q is still refused after %d edits: %v", routes, edits, refusal)
				break
			}
			edited = keepTodaysBehaviour(edited, refusal)
			refused++
		}
		if changes, err := CompareRules(old, edited, "default"); err != nil || len(changes) > 0 {
			t.Errorf("%q, refused with %v: the edits change %+v (error %v), want nothing", routes, ValidateRules(old), changes, err)
		}
	}
	if refused < 50 {
		t.Errorf("only %d lists were refused", refused)
	}
}
