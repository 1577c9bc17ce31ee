package compat

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The client calls n1, which has this version. The other two nodes have the release.
func TestReleasedGoClientWithAZeroAttemptIDRunsOnce(t *testing.T) {
	r := newestRelease()
	program := filepath.Join(t.TempDir(), "workers")
	mustRun(t, "../../scripts/go-in.sh", nodetest.ReleasedSource(t, r.commit), "build", "-buildvcs=false", "-o", program,
		must(filepath.Abs("testdata/zero_attempt_id.go"))(t))

	d := newDeployment(t, r, nodetest.FreePortBlock(t)).writeConfigs()
	d.launchNode(nodetest.BuildOnced(t), 1)
	d.startAndAwaitNodes(r.buildOnced(t), 2, 3)
	d.awaitAndSelectNode(1)

	want := strings.Repeat("ran as 00000000-0000-0000-0000-000000000000\nin flight\n", 2)
	for _, leader := range []string{"n1", "n2"} {
		nodetest.Eventually(t, leader+" leads", func() bool {
			d.callUntilDecided("POST", "cluster/leader", `{"to":"`+leader+`"}`)
			return d.mustCall("GET", "cluster", "")["leader"] == leader
		})
		if got := mustRun(t, "env", "ONCED_ENDPOINTS="+d.url(1), "ONCED_TOKEN="+adminToken, program, leader); got != want {
			t.Errorf("with the leader %s, two workers for each of two keys print\n%swant\n%s", leader, got, want)
		}
	}
}
