package backup

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// noLastDecision accepts an archive wherever it ends.
const noLastDecision = "--last-decision=0"

func TestDiffListsKeysLostByAPointInTimeRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url, formerDir := t.TempDir(), t.TempDir()
	n := startArchivingNode(t, formerDir, url)
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "payments"})
	n.reserve("default", "running-before")
	known := n.commitKeyAndAwaitArchive("default", "mail-known")
	n.commitKeyAndAwaitArchive("payments", "order-just-before")
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "payments", Force: true})
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep})
	end := func(key string, c *fsm.Command) {
		c.Namespace, c.Key, c.Token = "default", key, n.reserve("default", key).Record.Token
		n.propose(c)
	}
	end("mail-failed", &fsm.Command{Op: fsmpb.Op_OP_FAIL, ErrorCode: "bounced", OutcomeDigest: "o"})
	end("mail-released", &fsm.Command{Op: fsmpb.Op_OP_RELEASE})
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_CANCEL, Namespace: "default", Key: "mail-cancelled"})
	n.reserve("default", "mail-running")
	n.commitKeyAndAwaitArchive("default", "mail-sent")
	n.stop()
	dataDir, _ := mustRestoreToNewDir(t, url, "--until", fmt.Sprint(known.Index))
	startArchivingNode(t, dataDir, url).stop() // the archive now has two clusters

	diff := func(args ...string) clitest.Result {
		return program.Run(t, nil, "", append([]string{"backup", "diff", dataDir}, args...)...)
	}
	const mails = `{"namespace":"default","key":"mail-cancelled","verdict":"failed","errorCode":"cancelled"}
{"namespace":"default","key":"mail-failed","verdict":"failed","errorCode":"bounced"}
{"namespace":"default","key":"mail-running","verdict":"unknown"}
{"namespace":"default","key":"mail-sent","verdict":"committed"}
`
	for _, newer := range [][]string{{url, noLastDecision}, {formerDir}} {
		got := diff(append(newer, "--for-import", "default")...)
		if got.AssertExitAndOutput(t, cli.ExitOK, "to import: 4", `verdict "unknown", which the import refuses: 1`); got.Stdout != mails {
			t.Errorf("backup diff --for-import with %s printed\n%swant\n%s", newer, got.Stdout, mails)
		}
	}
	got := diff(url, noLastDecision, "--for-import", "payments")
	if got.Stdout != `{"namespace":"payments","key":"order-just-before","verdict":"committed"}`+"\n" || strings.Contains(got.Stderr, "warning") {
		t.Errorf("backup diff of a deleted namespace: %+v, want only order-just-before, and no warning", got)
	}
	diff(url).AssertExitAndOutput(t, cli.ExitOK, "mail-released", "compared with cluster "+n.clusterID)
	diff(url, noLastDecision, "--for-import", "paymnets").AssertExitAndOutput(t, cli.ExitNotFound, `no namespace "paymnets"`)
	diff(formerDir, "--until", "7").AssertExitAndOutput(t, cli.ExitUsage, "--until is for an archive")

	unrelated := filepath.Join(t.TempDir(), "archive")
	other := startArchivingNode(t, t.TempDir(), unrelated)
	other.stop()
	diff(unrelated).AssertExitAndOutput(t, cli.ExitInternal, "has no cluster", other.clusterID)
	diff(unrelated, "--cluster-id", other.clusterID).AssertExitAndOutput(t, cli.ExitInternal, "compare two of the same")
}

func TestDiffWarnsOfAnArchiveThatEndsBeforeTheLastDecision(t *testing.T) {
	t.Parallel()
	url, formerDir := t.TempDir(), t.TempDir()
	former := startArchivingNode(t, formerDir, url)
	known := former.commitKeyAndAwaitArchive("default", "mail-known")
	sent := former.commitKeyAndAwaitArchive("default", "mail-sent")
	former.propose(&fsm.Command{Op: fsmpb.Op_OP_TICK})
	former.propose(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: 1})
	former.propose(&fsm.Command{Op: fsmpb.Op_OP_REPLAYS, Replays: &fsmpb.ReplayBatch{NodeId: "n1", Sequence: 1}})
	former.stop()
	dataDir, _ := mustRestoreToNewDir(t, url, "--until", fmt.Sprint(known.Index))

	preview := program.Run(t, nil, "", "recover", "--data-dir", formerDir)
	if got := regexp.MustCompile(`last decision has index (\d+)`).FindStringSubmatch(preview.Stdout); got == nil || got[1] != fmt.Sprint(sent.Index) {
		t.Errorf("preview of recover: %+v, want the last decision at index %d", preview, sent.Index)
	}
	diff := func(newer string, last uint64, args ...string) clitest.Result {
		return program.Run(t, nil, "", append([]string{
			"backup", "diff", dataDir, newer, "--for-import", "default", "--last-decision", fmt.Sprint(last),
		}, args...)...)
	}
	diff(url, sent.Index, "--strict", "--until", fmt.Sprint(sent.Index)).AssertExitAndOutput(t, cli.ExitOK, "to import: 1")
	diff(url, sent.Index+1, "--until", fmt.Sprint(sent.Index)).AssertExitAndOutput(t, cli.ExitInternal,
		"to import: 1", "warning: the archive ends before the last decision", "may lack keys that have run")
	program.Run(t, nil, "", "backup", "diff", dataDir, url, "--for-import", "default").
		AssertExitAndOutput(t, cli.ExitUsage, "needs --last-decision", "onced recover", "--last-decision 0")
	diff(formerDir, sent.Index).AssertExitAndOutput(t, cli.ExitUsage, "--last-decision is for an archive")
}

func TestDiffFindsKeysThatASiblingClusterHasRun(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url := t.TempDir()
	parent := startArchivingNode(t, t.TempDir(), url)
	parent.commitKeyAndAwaitArchive("default", "mail-known")
	parent.stop()
	siblingDir, _ := mustRestoreToNewDir(t, url, "--no-hold", parent.clusterID)
	sibling := startArchivingNode(t, siblingDir, url)
	sibling.commitKeyAndAwaitArchive("default", "mail-of-sibling")
	sibling.stop()
	dataDir, _ := mustRestoreToNewDir(t, url, "--cluster-id", parent.clusterID)
	startArchivingNode(t, dataDir, url).stop()

	diff := func(args ...string) clitest.Result {
		return program.Run(t, nil, "", append([]string{"backup", "diff", dataDir, "--for-import", "default"}, args...)...)
	}
	diff(url, noLastDecision).
		AssertExitAndOutput(t, cli.ExitInternal, "to import: 0", "again with --cluster-id "+sibling.clusterID, "may lack keys that have run")
	for _, args := range [][]string{{url, noLastDecision, "--cluster-id", sibling.clusterID}, {siblingDir}} {
		got := diff(args...)
		if got.Code != cli.ExitInternal || // a sibling does not know what the parent has decided
			got.Stdout != `{"namespace":"default","key":"mail-of-sibling","verdict":"committed"}`+"\n" ||
			strings.Contains(got.Stderr, "--cluster-id") {
			t.Errorf("backup diff %v: %+v, want exit code 1, only the sibling's key, and no hint at --cluster-id",
				args, got)
		}
	}
}

// The restore was repeated, so the data that was moved aside last has only restored keys.
func TestDiffFailsForOldDataOfNoAncestor(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url, parentDir := t.TempDir(), t.TempDir()
	parent := startArchivingNode(t, parentDir, url)
	parent.commitKeyAndAwaitArchive("default", "mail-known")
	parent.stop()
	firstTry, _ := mustRestoreToNewDir(t, url, "--cluster-id", parent.clusterID)
	held, _ := mustRestoreToNewDir(t, url, "--cluster-id", parent.clusterID)
	open, _ := mustRestoreToNewDir(t, url, "--no-hold", parent.clusterID)

	diff := func(args ...string) clitest.Result {
		return program.Run(t, nil, "", append([]string{"backup", "diff"}, args...)...)
	}
	const warning = "is not of the cluster that you restored from"
	for _, dir := range []string{firstTry, held} {
		diff(held, dir, "--for-import", "default").AssertExitAndOutput(t, cli.ExitInternal, warning, parent.clusterID)
	}
	for _, args := range [][]string{
		{held, parentDir, "--for-import", "default"}, {open, open, "--for-import", "default"}, {held, firstTry},
	} {
		if got := diff(args...); got.Code != cli.ExitOK || strings.Contains(got.Stderr, warning) {
			t.Errorf("backup diff %v: %+v, want exit code 0, and no warning of the ancestry", args, got)
		}
	}
}

// No hold says that refunds, which came and went after the restored time, lacks anything.
func TestDiffSuggestsTheFormerClusterIDIfNoNamespaceIsHeld(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url := t.TempDir()
	former := startArchivingNode(t, t.TempDir(), url)
	known := former.commitKeyAndAwaitArchive("default", "mail-known")
	former.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "refunds"})
	former.commitKeyAndAwaitArchive("refunds", "refund-0001")
	_, removal := former.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "refunds", Force: true})
	former.waitUntilArchived(removal.Index)
	former.stop()
	dataDir, _ := mustRestoreToNewDir(t, url, "--until", fmt.Sprint(known.Index))
	n := startArchivingNode(t, dataDir, url)
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_OPEN, Namespace: "default"})
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "refunds"})
	n.commitKeyAndAwaitArchive("default", "mail-new")
	n.stop()

	diff := func(args ...string) clitest.Result {
		return program.Run(t, nil, "", append([]string{"backup", "diff", dataDir, url, noLastDecision, "--for-import", "refunds"}, args...)...)
	}
	diff().AssertExitAndOutput(t, cli.ExitInternal, "warning: this compares with cluster "+n.clusterID,
		"again with --cluster-id "+former.clusterID, "to import: 0", "may lack keys that have run")
	for id, want := range map[string]string{former.clusterID: `{"namespace":"refunds","key":"refund-0001","verdict":"committed"}` + "\n", n.clusterID: ""} {
		if got := diff("--cluster-id", id); got.Code != cli.ExitOK || got.Stdout != want || strings.Contains(got.Stderr, "warning") {
			t.Errorf("backup diff --cluster-id %s: %+v, want exit code 0, the output %q and no warning", id, got, want)
		}
	}
}

func TestDiffWarnsOfKeysWhoseTTLAnImportShortens(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url, formerDir := t.TempDir(), t.TempDir()
	former := startArchivingNode(t, formerDir, url)
	former.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default", Policy: &fsmpb.PolicyPatch{KeepForever: new(false)}})
	known := former.commitKeyAndAwaitArchive("default", "mail-known")
	raise := func(n *archivingNode) {
		n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "default", Policy: &fsmpb.PolicyPatch{TtlUs: new(fsm.Micros(960 * time.Hour))}})
	}
	raise(former)
	former.commitKeyAndAwaitArchive("default", "invoices-12")
	former.stop()
	dataDir, _ := mustRestoreToNewDir(t, url, "--until", fmt.Sprint(known.Index))

	diff := func(args ...string) clitest.Result {
		return program.Run(t, nil, "", append([]string{"backup", "diff", dataDir}, args...)...)
	}
	for _, newer := range [][]string{{url, noLastDecision}, {formerDir}} {
		diff(append(newer, "--for-import", "default")...).AssertExitAndOutput(t, cli.ExitInternal, "warning: keys that could run again",
			`: 2, such as "invoices-12"`, "onced ns set default --ttl 960h", "forgotten too early")
	}
	n := startArchivingNode(t, dataDir, url)
	raise(n)
	n.stop()
	diff(url, noLastDecision, "--for-import", "default").AssertExitAndOutput(t, cli.ExitOK, "to import: 1")
}

func TestDiffWarnsThatSweptKeysCannotBeImported(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url, formerDir := t.TempDir(), t.TempDir()
	former := startArchivingNode(t, formerDir, url)
	second := new(fsm.Micros(time.Second))
	former.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "shop", Policy: &fsmpb.PolicyPatch{TtlUs: second, RetentionUs: second}})
	former.commitKeyAndAwaitArchive("default", "mail-known")
	former.stop()
	early, _ := mustRestoreToNewDir(t, url)

	former = startArchivingNode(t, formerDir, url)
	ms := time.Now().UnixMilli()
	key := fmt.Sprintf("%08x-%04x-7000-8000-000000000000", ms>>16, ms&0xffff)
	former.commitKeyAndAwaitArchive("shop", key)
	nodetest.Eventually(t, "the sweep has removed the key", func() bool { return former.reserve("shop", key).Record == nil })
	former.commitKeyAndAwaitArchive("default", "mail-sent")
	former.stop()
	late, _ := mustRestoreToNewDir(t, url)

	const warning = "warning: no import carries the horizon"
	diff := func(args ...string) clitest.Result {
		return program.Run(t, nil, "", append([]string{"backup", "diff"}, args...)...)
	}
	for _, args := range [][]string{{early, url, noLastDecision}, {early, formerDir}} {
		diff(append(args, "--for-import", "shop")...).
			AssertExitAndOutput(t, cli.ExitInternal, warning, "back up and restore", "lacks removed keys")
	}
	for name, got := range map[string]clitest.Result{
		"another namespace":    diff(early, formerDir, "--for-import", "default"),
		"without --for-import": diff(early, formerDir),
		"a later restore":      diff(late, url, noLastDecision, "--for-import", "shop"),
	} {
		if got.Code != cli.ExitOK || strings.Contains(got.Stderr, "warning") {
			t.Errorf("%s: got %+v, want exit 0 and no warning", name, got)
		}
	}
}
