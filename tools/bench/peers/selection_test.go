package peers

import (
	"strings"
	"testing"

	"github.com/onced/onced/tools/bench/setup"
)

func TestOptionsChooseTheSystems(t *testing.T) {
	for want, c := range map[string]struct {
		part    string
		options setup.Options
	}{
		"onced gateway nginx":               {"gateway", setup.Options{}},
		"onced etcd valkey valkey-replicas": {"guard", setup.Options{Callers: 256}},
		"valkey express-redis":              {"languages", setup.Options{Systems: []string{"express-redis"}}},
		"":                                  {"tls", setup.Options{Systems: []string{"valkey"}}},
		"onced gateway gateway-against":     {"gateway", setup.Options{Against: "other"}},
		"onced onced-against":               {"guard", setup.Options{Against: "other"}},
		"onced-tls go-tls go-tls-against":   {"tls", setup.Options{Against: "other", Systems: []string{"go-tls"}}},
	} {
		chosen, err := selectFromOptions(c.options)
		if got := strings.Join(chosen.neededSystems(c.part), " "); got != want || err != nil {
			t.Errorf("systems needed for %+v = %q, %v, want %q", c, got, err, want)
		}
	}
}
