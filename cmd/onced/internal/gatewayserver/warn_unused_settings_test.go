package gatewayserver

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
)

const (
	loginRoute    = "[[routes]]\npath = '/login'\nmethods = []\n"
	paymentRoute  = "[[routes]]\npath = '/orders/{id}/pay'\n"
	orderSettings = "key = ['path:id']\naction-header = true\n"
	unusedWarning = "guards no method, but sets key, action-header"
)

func TestValidateWarnsOfSettingsBelowARouteThatGuardsNothing(t *testing.T) {
	for text, want := range map[string]string{
		loginRoute + orderSettings + paymentRoute:                     "the route /login in line 2 " + unusedWarning,
		"methods = []\n[[routes]]\noperation = 'pay'\n":               "the route /* in line 3 guards no method, but sets operation",
		orderSettings + loginRoute + paymentRoute:                     "",
		loginRoute + paymentRoute + orderSettings:                     "",
		loginRoute + "upstream = 'http://b.example'\n" + paymentRoute: "",
	} {
		c, err := loadConfigText(t, "upstream = 'http://a.example'\n"+text)
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		if _, err := c.Validate(slog.New(slog.NewTextHandler(&log, nil))); err != nil {
			t.Fatal(err)
		}
		if got := log.String(); strings.Contains(got, "guards no method") != (want != "") || !strings.Contains(got, want) {
			t.Errorf("%q: want the warning %q:\n%s", text, want, got)
		}
	}
}

func TestAStartAndAReloadWarnOfSettingsBelowARouteThatGuardsNothing(t *testing.T) {
	t.Parallel()
	routes := loginRoute + orderSettings + routeInNamespace("/pay", "shop")
	g, reload := startReloadableGateway(t, func(http.ResponseWriter, *http.Request) {}, routes)
	if !g.logContains(unusedWarning) {
		t.Errorf("the start has not warned:\n%s", &g.log)
	}
	if result := reload(routes); !strings.Contains(result.Warning, unusedWarning) {
		t.Errorf("the reload has not warned: %+v", result)
	}
}
