package keys

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/execchild"
)

func TestExecImportHintNeverLowersTheTTL(t *testing.T) {
	for namespaceTTL, want := range map[time.Duration]string{
		0:              "held, first raise its ttl to at least 48h with onced ns set, and then record it with: echo",
		24 * time.Hour: "held, record it with: onced ns set jobs --ttl 48h && echo",
		72 * time.Hour: "held, record it with: echo",
	} {
		o := execOptions{key: "job-0001", namespace: "jobs", ttl: 48 * time.Hour}
		if got := execImportHint(o, &execchild.Result{}, namespaceTTL); !strings.Contains(got, want) {
			t.Errorf("with a namespace's ttl of %s: got %q, want %q in it", namespaceTTL, got, want)
		}
	}
}
