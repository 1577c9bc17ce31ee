package gateway

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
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

func misspellingWarnings(t *testing.T, r Rule) string {
	t.Helper()
	r, err := r.validateAndSetDefaults()
	if err != nil {
		t.Fatal("the rule is refused:", err)
	}
	var log strings.Builder
	(&Guard{log: slog.New(slog.NewTextHandler(&log, nil))}).warnOfMisspeltSettings(&r)
	return strings.ReplaceAll(log.String(), `\"`, `"`)
}

func TestMisspeltCondition_IsLoggedInSoftFailAndRefusedInSuccess(t *testing.T) {
	t.Parallel()
	for entry, remedy := range misspellingRemedies {
		var m Match
		if err := m.UnmarshalText([]byte(entry)); err != nil {
			t.Fatalf("%s is refused: %v", entry, err)
		}
		if log := misspellingWarnings(t, Rule{SoftFail: []Match{m}}); (log == "") != (remedy == "") || !strings.Contains(log, remedy) {
			t.Errorf("soft-fail %s: log = %q, want the remedy %q", entry, log, remedy)
		}
		if _, err := (Rule{Success: []Match{m}}).validateAndSetDefaults(); (err == nil) != (remedy == "") || !strings.Contains(fmt.Sprint(err), remedy) {
			t.Errorf("success %s: error = %v, want the remedy %q", entry, err, remedy)
		}
	}
}

func TestMisspeltSetting_IsLoggedWithItsCorrection(t *testing.T) {
	t.Parallel()
	for remedy, r := range map[string]Rule{
		"write /payments without":   {Path: "/payments "},
		"write /pay/* without":      {Path: "/pay\u200b/*"},
		"a route or an entry":       {Path: "/payments, /refunds"},
		"or optional part":          {Path: "/payments(.:format)"},
		"a path has no $":           {Path: "/payments$"},
		"write each method":         {Methods: []string{"POST|PUT"}},
		"has such a method":         {Methods: []string{"PSOT"}},
		"${...} is not replaced":    {Path: "/${PREFIX}/pay"},
		"write /card without":       {Ignore: []Pattern{"/card\t"}},
		"write /mode without":       {KeyMode: "/mode "},
		"write /order/id without":   {Keys: []KeySource{{FromJoin, "body:/order /id + query:n"}}},
		"write token without":       {IgnoreQuery: []string{" token"}},
		`write /code="X"`:           {SoftFail: []Match{{"/code", "X"}}},
		`write /code=1"`:            {SoftFail: []Match{{"/code", "1.0"}}},
		"begin with a JSON pointer": {SoftFail: []Match{{"code", "1"}}},
		`that space, write /a="OK"`: {Success: []Match{{"/a", `"OK "`}}},
		"":                          {Path: "/my orders/{id:[0-9]{2,}}/{to:a|b}/Items({n})/$batch/{$}", Ignore: []Pattern{"/sent at", "/trace/*"}},
	} {
		if log := misspellingWarnings(t, r); (log == "") != (remedy == "") || !strings.Contains(log, remedy) {
			t.Errorf("log = %q, want the remedy %q", log, remedy)
		}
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
