package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

// awaitLastArchivedIndex returns the index that the archive reaches once it has every decision.
func (s *systemdDeployment) awaitLastArchivedIndex() string {
	s.awaitArchiveUpToDate()
	return regexp.MustCompile(`a restore reaches index (\d+)`).FindStringSubmatch(
		s.runOnAdminMachine(loadArchiveEnv + `onced backup inspect "$ONCED_ARCHIVE"`))[1]
}

// stopNodesAndReadMedianIndex stops the nodes as the page says, and returns the middle one of the indexes that they print.
func (s *systemdDeployment) stopNodesAndReadMedianIndex() int {
	_, commands, _ := strings.Cut(stepCommands(s.t, restorePage, 1)[0], "\n")
	var indexes []int
	for i := range 3 {
		index, _ := strconv.Atoi(regexp.MustCompile(`Its last decision has index (\d+)`).FindStringSubmatch(s.asRoot(i, commands))[1])
		s.wantContains(s.asRoot(i, "sudo -u onced onced recover --data-dir /var/lib/onced"), fmt.Sprintf("Its last decision has index %d.", index))
		indexes = append(indexes, index)
	}
	slices.Sort(indexes)
	return indexes[1]
}

// restoreUntil makes a new cluster of three, and returns the id of the former one.
func (s *systemdDeployment) restoreUntil(index string) (former string) {
	printed := s.runCommandBlocks(manual.ReplaceExample(s.t, commandBlocks(s.t, restorePage, mistakeHeading)[1], "2026-12-17T13:00:00Z", index))
	s.proc[0].WaitForLine("cluster n1 ready")
	s.runPageSteps(restorePage, 3, 3)
	return regexp.MustCompile(`From the archive of cluster (\w+)`).FindStringSubmatch(printed)[1]
}

// importFromArchive pastes the block that lists, imports and opens. The output ends with its exit code.
func (s *systemdDeployment) importFromArchive(namespace, variables string) string {
	block := manual.ReplaceExample(s.t, commandBlocks(s.t, restorePage, archiveImportHeading)[0], "payments", namespace)
	return s.runOnAdminMachine("set +eu; " + variables + "\n" + block + "echo exit $?")
}

// The archive lacks the last charges, and the operator overlooks that when the nodes stop.
func TestRunbookUndoNoticesALaggingArchive(t *testing.T) {
	s, dir := startArchivingDeployment(t)
	known := len(s.sent)
	until := s.awaitLastArchivedIndex()
	s.runOnAdminMachine("cp -a " + dir + " " + dir + ".behind")
	s.chargeNewKeys(s.gatewayURL(), 10)
	s.awaitFirstNodeUpToDate()
	last := s.stopNodesAndReadMedianIndex()
	s.runOnAdminMachine("rm -r " + dir + " && mv " + dir + ".behind " + dir) // permissions would not stop root
	former := s.restoreUntil(until)

	s.wantContains(s.importFromArchive("payments", "FORMER="+former), `invalid argument "" for "--last-decision"`)
	s.wantContains(s.importFromArchive("payments", fmt.Sprintf("FORMER=%s LAST=%d", former, last)),
		"to import: 0", "the archive ends before the last decision", "exit 1")
	s.retryAllAndCheckLedger(true)

	s.imported = slices.Clone(s.sent[known:])
	page := commandBlocks(t, restorePage, "From the old data")
	s.runCommandBlocks(page[0], manual.ReplaceExample(t, page[1], "XXXXXX", "*"), page[2], "onced ns open payments --reason 'all that ran is settled'")
	s.retryAllAndCheckLedger(false)
}

// The charges since the restored time were in the namespace that the mistake has removed. Another
// namespace is newer than that time, and has a key with its own ttl.
func TestRunbookUndoImportsLaterKeysFromTheArchive(t *testing.T) {
	s, _ := startArchivingDeployment(t)
	known := len(s.sent)
	until := s.awaitLastArchivedIndex()
	s.chargeNewKeys(s.gatewayURL(), 7)
	const refund = "onced exec -n refunds --key refund-0001 --ttl 40d -- sh -c 'echo paid >>refunds.log'"
	s.runCommandBlocks("onced ns set refunds --retention 168h\n" + refund + "\nonced ns rm payments --force")
	s.awaitArchiveUpToDate() // the test's systemctl kills a node, which then cannot archive its last second
	last := s.stopNodesAndReadMedianIndex()
	former := s.restoreUntil(until)
	s.retryAllAndCheckLedger(true)

	s.imported = slices.Clone(s.sent[known:])
	paste := func(namespace string) string {
		return s.importFromArchive(namespace, fmt.Sprintf("FORMER=%s LAST=%d", former, last))
	}
	pasteWithoutWarning := func(namespace string) {
		if out := paste(namespace); strings.Contains(out, "warning") || !strings.HasSuffix(out, "exit 0\n") {
			t.Fatalf("importing %s from the archive: want exit 0 and no warning, got\n%s", namespace, out)
		}
	}
	pasteWithoutWarning("payments")
	pasteWithoutWarning("default")
	s.retryAllAndCheckLedger(false)

	s.runCommandBlocks("onced ns set refunds --retention 168h")
	warning := paste("refunds")
	s.wantContains(warning, "keys that could run again", "exit 1")
	s.wantContains(s.runCommandBlocks("onced status | sed -n 1p"), "HELD: refunds.")
	s.runCommandBlocks(regexp.MustCompile(`onced ns set refunds .*`).FindString(warning))
	pasteWithoutWarning("refunds")
	if paid := s.runCommandBlocks(refund + " >/dev/null 2>&1 || true\ncat refunds.log"); paid != "paid\n" {
		t.Errorf("refunds after the import and a retry = %q, want one", paid)
	}
}

func TestKubernetesAndRestorePagesHaveTheSameImportCommands(t *testing.T) {
	_, want, _ := strings.Cut(commandBlocks(t, restorePage, archiveImportHeading)[0], "\n") // the first line sets the variables
	got := commandBlocks(t, "../../docs/repair/kubernetes.md", "A namespace was deleted")[1]
	if strings.NewReplacer("bin/onced", "onced", "$ARCHIVE", "$ONCED_ARCHIVE").Replace(got) != want {
		t.Errorf("the Kubernetes page has the commands\n%s\nwant those of the restore page:\n%s", got, want)
	}
}

// The volumes may be healthy, and the only place that has the data.
func TestKubernetesRunbookHasADryRunBeforeItDeletesVolumes(t *testing.T) {
	for _, heading := range []string{"Or restore from the archive", "Or restore a backup"} {
		commands := strings.Join(commandBlocks(t, "../../docs/repair/kubernetes.md", heading), "")
		before, _, deletes := strings.Cut(commands, "delete pvc")
		if !deletes || !strings.Contains(before, "--dry-run") {
			t.Errorf("section %q: want a --dry-run and then delete pvc, got\n%s", heading, commands)
		}
	}
}
