package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
)

// The thousand most used namespaces have series of their own. The others share one,
// whose value never decreases.
func TestMetricsOfManyNamespaces(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	m := ts.srv.metrics
	count := func(namespace string, times int) {
		for range times {
			m.countResponse("reserve", "reserved", namespace)
		}
	}
	for i := range fsm.NamespacesApart + 500 { // and the default namespace
		name := fmt.Sprintf("team-%04d", i)
		m.namespaces.add(name)
		count(name, 2)
	}

	series := func(namespace string) string {
		for line := range strings.Lines(ts.request("GET", "/metrics", "").wantStatus(200).raw) {
			if strings.HasPrefix(line, `onced_requests_total{namespace="`+namespace+`",operation="reserve"`) {
				return strings.TrimSpace(line[strings.LastIndexByte(line, ' '):])
			}
		}
		return ""
	}
	if own, last, others := series("team-0000"), series("team-1499"), series("_other"); own != "2" || last != "" || others != "1002" {
		t.Errorf("requests of the first namespace = %q, of the last = %q, of _other = %q, want 2, none and 1002", own, last, others)
	}

	count("team-1499", 50)
	if others := series("_other"); others != "1052" { // scraping /metrics also runs rank
		t.Errorf("requests of _other after 50 more = %q, want 1052", others)
	}
	count("team-1499", 3)
	if last, others := series("team-1499"), series("_other"); last != "3" || others != "1052" {
		t.Errorf("requests of the busiest namespace = %q, of _other = %q, want 3 and 1052", last, others)
	}

	if n := strings.Count(ts.request("GET", "/metrics", "").wantStatus(200).raw,
		`operation="reserve",outcome="reserved"}`); n != fsm.NamespacesApart && n != fsm.NamespacesApart+1 {
		t.Errorf("the metrics have %d series of reserves, want %d or one more", n, fsm.NamespacesApart)
	}

	m.forgetNamespace("team-1499")
	if last := series("team-1499"); last != "" {
		t.Errorf("a deleted namespace still has a series, with the value %q", last)
	}
}
