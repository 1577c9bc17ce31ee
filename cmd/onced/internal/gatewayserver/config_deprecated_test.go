package gatewayserver

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestLoad_ReadsDeprecatedModeAsKeyMode(t *testing.T) {
	const top = "upstream = 'http://a.example'\nmode = '/env'\n"
	c, err := loadConfigText(t, top+"[[routes]]\n[[routes]]\nmode = '/mode'\n[[routes]]\npreset = 'trading-webhook'\nmode = ''\n", "mode", "observe")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"/env", "/mode", ""} {
		if r := c.rules[i]; r.KeyMode != want || r.Mode != gateway.Observe || !strings.Contains(c.deprecationWarnings[i], fmt.Sprintf("key-mode = %q", want)) {
			t.Errorf("route %d: key mode %q, mode %s, warnings %q; want %q, observe and a warning about key-mode",
				i, r.KeyMode, r.Mode, c.deprecationWarnings, want)
		}
	}
	for _, bad := range []string{"key-mode = '/other'", "[[routes]]\nmode = 'watch'"} {
		if _, err := loadConfigText(t, top+bad); err == nil {
			t.Errorf("the settings %q were accepted, want an error", bad)
		}
	}
}
