package gatewayserver

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/onced/onced/oncedtest"
)

func TestWarnsWithoutANamespace(t *testing.T) {
	t.Parallel()
	const routes = "[[routes]]\npath = '/pay'\n%s\n[[routes]]\npath = '/*'\nmethods = []"
	for settings, warns := range map[string]bool{
		"":                      true,
		"mode = 'observe'":      true,
		"namespace = 'default'": false,
		fmt.Sprintf(routes, ""): true,
		fmt.Sprintf(routes, "namespace = 'default'"): false,
	} {
		g := startGateway(t, startBackendsAndLoadConfig(t, oncedtest.New(t),
			func(http.ResponseWriter, *http.Request) {}, "preserve-host = true\n"+settings))
		if g.logContains("level=WARN") != warns || g.logContains("runs its retries again: there, --namespace default") != warns {
			t.Errorf("start with %q: the log has the wrong warnings; want one about the unset namespace: %t",
				settings, warns)
		}
		g.stop()
	}
}
