package gatewayserver

import (
	"cmp"
	"net/http"
	"strings"
	"testing"
)

const (
	loginRoute    = "[[routes]]\npath = '/login'\nmethods = []\n"
	paymentRoute  = "[[routes]]\npath = '/orders/{id}/pay'\n"
	orderSettings = "key = ['path:id']\naction-header = true\n"
)

var flagsOfAServedFile = []string{"upstream", "http://127.0.0.1:1", "namespace", "shop"}

// Each refusal gives an edit that keeps what the file did. The file must still be readable as the former one.
func TestLoad_RefusesAMistakeWithAnEditThatPassesTheComparison(t *testing.T) {
	t.Parallel()
	const rest = "[[routes]]\npath = '/*'\n"
	for _, c := range []struct {
		text, where, advice string
		old, edit           string // the edit replaces old, and the hint has it
		editInWords         string
	}{
		{"[[routes]]\n\npath = '/pay '\n", "line 3: path", "write /pay without", `'/pay '`, `"literal:/pay "`, ""},
		{"[[routes]]\npath = '/o/${id}'\n", "line 2: path", "{id} without the $", `'/o/${id}'`, `"literal:/o/${id}"`, ""},
		{loginRoute + paymentRoute + "methods = ['PSOT']\n", "line 6: methods", "write POST.", `'PSOT'`, `"literal:PSOT"`, ""},
		{"ttl = '1h'\nmethods = ['SELL']\n" + loginRoute + paymentRoute, "line 2: methods", "write POST, PUT", `'SELL'`, `"literal:SELL"`, ""},
		{"key-mode = '/mode '\n", "line 1: key-mode", "write /mode without", `'/mode '`, `"literal:/mode "`, ""},
		{"key = ['body:/a /b']\n", "line 1: key", "write /a/b without", `'body:/a /b'`, `"literal:body:/a /b"`, ""},
		{"ignore = ['/at ']\n", "line 1: ignore", "write /at without", `'/at '`, `"literal:/at "`, ""},
		{
			"soft-fail = ['/a=1', '/b = 2']\n", "line 1: soft-fail", "write '/b=2'. The correction begins to release keys",
			"soft-fail = ['/a=1', '/b = 2']", "soft-fail = ['/a=1']", "",
		},
		{"soft-fail = ['/b = 2']\n", "line 1: soft-fail", "begins to release keys", "soft-fail = ['/b = 2']", "soft-fail = []", ""},
		{"soft-fail = ['/b=*']\n", "line 1: soft-fail", "* is no wildcard", "'/b", "'literal:/b", "begin it with literal:"},
		{paymentRoute + orderSettings + rest, "line 2: path", `methods = ["*"]`, paymentRoute + orderSettings, "", "delete this route"},
		{
			rest + "methods = ['POST']\n" + paymentRoute + orderSettings, "line 5: path", "That moves their keys",
			"action-header = true\n", "action-header = true\n" + `methods = ["PUT", "PATCH", "DELETE"]`, `methods = ["PUT", "PATCH", "DELETE"]`,
		},
		{loginRoute + orderSettings + paymentRoute, "line 4: key", "above the first [[routes]]", orderSettings, "", "delete key, action-header"},
		{"methods = []\n[[routes]]\noperation = 'pay'\n", "line 3: operation", "applies only to that route", "operation = 'pay'", "", "delete operation"},
	} {
		_, err := loadCompleteConfigText(t, c.text, flagsOfAServedFile...)
		hint := hintOf(err)
		if err == nil || !strings.Contains(err.Error(), c.where) || !strings.Contains(hint, c.advice) || !strings.Contains(hint, cmp.Or(c.editInWords, c.edit)) {
			t.Errorf("%q: error = %v with the hint %q, want %q with %q and %q", c.text, err, hint, c.where, c.advice, cmp.Or(c.editInWords, c.edit))
		}

		edited, err := loadCompleteConfigText(t, strings.Replace(c.text, c.old, c.edit, 1), flagsOfAServedFile...)
		if err != nil {
			t.Errorf("%q is refused after its edit: %v", c.text, err)
			continue
		}
		if warnings, err := edited.CompareWithFile(writeConfigSource(t, c.text).File); err != nil || warnings != nil {
			t.Errorf("%q: the comparison of its edit gives %q and %v, want nothing", c.text, warnings, err)
		}
	}
}

func TestLoad_AcceptsWhatARouteThatGuardsNothingInheritsOrClears(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		orderSettings + loginRoute + paymentRoute,
		loginRoute + paymentRoute + orderSettings,
		"key = ['body:/id']\n" + loginRoute + paymentRoute + orderSettings,
		loginRoute + "upstream = 'http://127.0.0.1:2'\n" + paymentRoute,
		"preset = 'webhook'\n" + loginRoute + "preset = ''\naction-header = false\nsoft-fail = []\n" + paymentRoute,
	} {
		if _, err := loadCompleteConfigText(t, text, flagsOfAServedFile...); err != nil {
			t.Errorf("%q is refused: %v", text, err)
		}
	}
}

func TestLoad_NamesTheFlagThatIsMisspelt(t *testing.T) {
	t.Parallel()
	_, err := loadCompleteConfigText(t, "methods = ['POST']\n"+paymentRoute, append([]string{"methods", "PSOT"}, flagsOfAServedFile...)...)
	if err == nil || !strings.HasPrefix(err.Error(), `--methods: "PSOT"`) {
		t.Errorf("error = %v, want it to name --methods", err)
	}
}

func TestReload_RefusesAMistakeBeforeItCompares(t *testing.T) {
	t.Parallel()
	_, reload := startReloadableGateway(t, func(http.ResponseWriter, *http.Request) {}, routeInNamespace("/pay", "shop"))
	if result := reload(routeInNamespace("/pay ", "shop")); !strings.Contains(result.Hint, "write /pay without") {
		t.Errorf("the reload gives %+v, want a refusal with the right spelling", result)
	}
}
