package gateway

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/onced/onced/client"
)

// misspellingRemedies has the beginning of the remedy for each entry, or "" if it is right.
var misspellingRemedies = map[string]string{
	`/code = "X"`:           `write /code="X"`,
	`/code ="X"`:            `write /code="X"`,
	`/code= X`:              `write /code="X"`,
	`/code=="X"`:            `write /code="X"`,
	`/code === 'X' `:        `write /code="X"`,
	`/code='X'`:             `write /code="X"`,
	`/code="X`:              `write /code="X"`,
	`/code=“X”`:             `write /code="X"`,
	`/code/="X"`:            `write /code="X"`,
	"/code\u00a0=X":         `write /code="X"`,
	`/code='7'`:             `write /code="7"`,
	`/paid == false`:        `write /paid=false`,
	`/errors[0]/code=7`:     `write /errors/0/code=7`,
	`/errors/*/code=7`:      `* is no wildcard`,
	`/id=*`:                 `* is no wildcard`,
	`/code != "X"`:          `the only comparison`,
	`/code>=400`:            `the only comparison`,
	`/code="X", /code="Y"`:  `write each condition`,
	`/code="X"|"Y"`:         `write each condition`,
	`/code="X"`:             "",
	`/code= "X" `:           "",
	`/code=X`:               "",
	`/code=""`:              "",
	`/code=1.0`:             "",
	`/errors=[]`:            "",
	`/token=YQ==`:           "",
	`/Result Code=not paid`: "",
	`/@odata.type=<a&b>`:    "",
	`/text=no field 'card'`: "",
}

func TestMisspeltCondition_IsRefusedInSoftFailAndSuccess(t *testing.T) {
	t.Parallel()
	service := &url.URL{Scheme: "http", Host: "127.0.0.1"}
	for entry, remedy := range misspellingRemedies {
		var m, literal Match
		if err := cmp.Or(m.UnmarshalText([]byte(entry)), literal.UnmarshalText([]byte("literal:"+entry))); err != nil {
			t.Fatalf("%s is refused: %v", entry, err)
		}
		for _, r := range []Rule{{SoftFail: []Match{m}, Upstream: service}, {Success: []Match{m}}} {
			err := ValidateRules([]Rule{r})
			if (err == nil) != (remedy == "") || !strings.Contains(strings.ReplaceAll(fmt.Sprint(err), "write '", "write "), remedy) {
				t.Errorf("%s: error = %v, want the remedy %q", entry, err, remedy)
			}
		}

		set, err := buildRuleset([]Rule{{SoftFail: []Match{literal}}})
		if err != nil || set.rules[0].findMisspelling() != nil || set.rules[0].SoftFail[0] != m {
			t.Errorf("literal:%s is refused (%v), or is not %v", entry, err, m)
		}
	}
}

func TestMisspeltSetting_IsRefusedWithItsCorrection(t *testing.T) {
	t.Parallel()
	for remedy, r := range map[string]Rule{
		"write /payments without": {Path: "/payments "},
		"write /pay/* without":    {Path: "/pay\u200b/*"},
		"a route or an entry":     {Path: "/payments, /refunds"},
		"or optional part":        {Path: "/payments(.:format)"},
		"a path has no $":         {Path: "/payments$"},
		"no placeholder: write":   {Path: "/orders/{id"},
		"are no placeholder":      {Path: "/a/[...rest]/b"},
		"write each method":       {Methods: []string{"POST|PUT"}},
		"write POST. If":          {Methods: []string{"PSOT"}},
		"write DELETE. If":        {Methods: []string{"POST", "DELTE"}},
		"write POST, PUT":         {Methods: []string{"STOP-ALL"}},
		"PATCH or DELETE. If":     {Methods: []string{"SO"}},
		"${...} is not replaced":  {Path: "/${PREFIX}/pay"},
		`write "literal:v=${V}"`:  {Query: "v=${V}"},
		"write /card without":     {Ignore: []Pattern{"/card\t"}},
		"write /mode without":     {KeyMode: "/mode "},
		"write /order/id without": {Keys: []KeySource{{FromJoin, "body:/order /id + query:n"}}},
		`Kind: "literal:body"`:    {Keys: []KeySource{{FromBody, "/id "}}},
		"write token without":     {IgnoreQuery: []string{" token"}},
		"write {Pointer: \"/code\", Value: `\"X\"`}. The correction begins to release": {SoftFail: []Match{{"/code", "X"}}},
		"Value: `1`}. To keep today's behaviour, write SoftFail: []gateway.Match{}":    {SoftFail: []Match{{"/code", "1.0"}}, SoftFailAction: Commit},
		"Match{{Pointer: \"literal:/a \", Value: `1`}}":                                {SoftFail: []Match{{"/code", "X"}, {"literal:/a ", "1"}}},
		`soft-fail = ["/a=\"it's\""]`:                                                  {SoftFail: []Match{{"/a", `"it's"`}, {"/b ", "1"}}, Upstream: &url.URL{Scheme: "http", Host: "127.0.0.1"}},
		"begin with a JSON pointer":                                                    {SoftFail: []Match{{"code", "1"}}},
		"": {
			Path: "/my orders/{id:[0-9]{2,}}/{to:a|b}/Items({n})/$batch/{$}", Ignore: []Pattern{"/sent at", "/trace/*"},
			Methods: []string{"PURGE", "QUERY", "*"}, Keys: []KeySource{{FromQuery, "${id}"}},
		},
	} {
		if err := ValidateRules([]Rule{r}); (err == nil) != (remedy == "") || !strings.Contains(fmt.Sprint(err), remedy) {
			t.Errorf("error = %v, want the remedy %q", err, remedy)
		}
	}
}

func TestLiteralValue_IsAcceptedAsItIsWritten(t *testing.T) {
	t.Parallel()
	written := func(mark string) Rule {
		return Rule{
			Path: mark + "/o/${id}", Query: mark + "v=${V}", Methods: []string{mark + "SELL"}, KeyMode: mark + "/mode ",
			Keys: []KeySource{{mark + FromBody, "/id "}}, IgnoreQuery: []string{mark + " token"},
			Ignore: []Pattern{Pattern(mark + "/at ")}, FormerIgnore: []Pattern{Pattern(mark + "/by ")},
		}
	}
	marked := written("literal:")
	if err := ValidateRules([]Rule{marked}); err != nil || !reflect.DeepEqual(marked, written("literal:")) {
		t.Fatalf("the rule is refused (%v), or has been changed: %+v", err, marked)
	}
	marked.removeLiteralMarks()
	if marked.literals = nil; !reflect.DeepEqual(marked, written("")) {
		t.Errorf("the rule means %+v, want %+v", marked, written(""))
	}
}

func TestNew_RefusesAMisspeltRuleAndWarnsOfAPaddedValue(t *testing.T) {
	t.Parallel()
	unused, err := client.New(client.WithEndpoints("http://127.0.0.1:1"), client.WithNamespace("shop"))
	if err != nil {
		t.Fatal(err)
	}
	defer unused.Close()
	var log strings.Builder
	config := Config{Client: unused, Logger: slog.New(slog.NewTextHandler(&log, nil)), Rules: []Rule{{Success: []Match{{"/a", `"OK "`}}}}}
	if _, err := New(config); err != nil || !strings.Contains(log.String(), `that space, write /a=\"OK\"`) {
		t.Errorf("New with a padded value returned %v and logged %q, want only a warning", err, &log)
	}
	config.Rules = []Rule{{Path: "/pay "}}
	if _, err := New(config); !strings.Contains(fmt.Sprint(err), "write /pay without") {
		t.Errorf("New with a space after the path returned %v, want a refusal", err)
	}
}

func FuzzRemedyIfMisspelt(f *testing.F) {
	for entry := range misspellingRemedies {
		f.Add(entry)
	}
	f.Fuzz(func(t *testing.T, entry string) {
		var written, suggested Match
		if written.UnmarshalText([]byte(entry)) != nil {
			return
		}
		spelling, ok := strings.CutPrefix(written.remedyIfMisspelt(), "write /")
		if !ok {
			return
		}
		if err := suggested.UnmarshalText([]byte("/" + spelling)); err != nil || suggested == written {
			t.Errorf("%q: the suggestion /%s is refused (%v), or changes nothing", entry, spelling, err)
		}
	})
}
