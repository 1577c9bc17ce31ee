package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The charges since the restored time were in the namespace that the mistake has removed.
func TestRunbookUndoAMistakeImportsFromTheArchive(t *testing.T) {
	s, _ := startRunbookWithArchive(t)
	known := len(s.sent)
	s.awaitArchive()
	until := regexp.MustCompile(`a restore reaches index (\d+)`).FindStringSubmatch(s.shell(withArchive + `onced backup inspect "$ONCED_ARCHIVE"`))[1]
	s.charge(s.gatewayURL(), 7)
	s.shell(asAdmin + "onced ns rm payments --force")
	s.awaitArchive()
	s.followSteps(deletedPage, 2, 2)
	s.do(replaced(t, step(t, deletedPage, 3)[0], "2026-12-17T13:00:00Z", until))
	s.proc[0].Says("cluster n1 ready")
	s.followSteps(deletedPage, 4, 4)
	s.retryAll(true)

	s.imported = slices.Clone(s.sent[known:])
	s.followSteps(deletedPage, 5, 5)
	s.retryAll(false)
}

// The volumes may be healthy, and the only place that has the data.
func TestTheKubernetesRunbookRehearsesBeforeItDeletes(t *testing.T) {
	for _, heading := range []string{"Or restore from the archive", "Or restore a backup"} {
		commands := strings.Join(blocks(t, "../../docs/kubernetes-restore.md", heading), "")
		before, _, deletes := strings.Cut(commands, "delete pvc")
		if !deletes || !strings.Contains(before, "--dry-run") {
			t.Errorf("%s:\n%s", heading, commands)
		}
	}
}
