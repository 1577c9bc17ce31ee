package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestDiffListsWhatAnUndoneMistakeForgets(t *testing.T) {
	t.Parallel()
	url, formerDir := t.TempDir(), t.TempDir()
	n := startArchiving(t, formerDir, url)
	n.propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "payments"})
	n.reserve("default", "running-before")
	known := n.run("default", "mail-known")
	n.run("payments", "order-just-before")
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
	n.run("default", "mail-sent")
	n.stop()
	dataDir, _ := restored(t, url, "--until", fmt.Sprint(known.Index))
	startArchiving(t, dataDir, url).stop() // the archive now has two clusters

	diff := func(args ...string) ran {
		return runCommand(t, nil, "", append([]string{"backup", "diff", dataDir}, args...)...)
	}
	const mails = `{"namespace":"default","key":"mail-cancelled","verdict":"failed","errorCode":"cancelled"}
{"namespace":"default","key":"mail-failed","verdict":"failed","errorCode":"bounced"}
{"namespace":"default","key":"mail-running","verdict":"unknown"}
{"namespace":"default","key":"mail-sent","verdict":"committed"}
`
	for _, newer := range []string{url, formerDir} {
		got := diff(newer, "--for-import", "default")
		if got.endsWith(t, exitOK, "to import: 4", `verdict "unknown", which the import refuses: 1`); got.stdout != mails {
			t.Errorf("with %s: %s", newer, got.stdout)
		}
	}
	got := diff(url, "--for-import", "payments")
	if got.stdout != `{"namespace":"payments","key":"order-just-before","verdict":"committed"}`+"\n" || strings.Contains(got.stderr, "warning") {
		t.Errorf("the key that went with its namespace: %+v", got)
	}
	diff(url).endsWith(t, exitOK, "mail-released", "compared with cluster "+n.id)
	diff(url, "--for-import", "paymnets").endsWith(t, exitNotFound, `no namespace "paymnets"`)
	diff(formerDir, "--until", "7").endsWith(t, exitUsage, "--until is for an archive")

	unrelated := filepath.Join(t.TempDir(), "archive")
	other := startArchiving(t, t.TempDir(), unrelated)
	other.stop()
	diff(unrelated).endsWith(t, exitInternal, "has no cluster", other.id)
	diff(unrelated, "--cluster-id", other.id).endsWith(t, exitInternal, "compare two of the same")
}

func TestDiffNamesAndListsASiblingThatHasRunKeys(t *testing.T) {
	t.Parallel()
	url := t.TempDir()
	parent := startArchiving(t, t.TempDir(), url)
	parent.run("default", "mail-known")
	parent.stop()
	siblingDir, _ := restored(t, url, "--no-hold", parent.id)
	sibling := startArchiving(t, siblingDir, url)
	sibling.run("default", "mail-of-sibling")
	sibling.stop()
	dataDir, _ := restored(t, url, "--cluster-id", parent.id)
	startArchiving(t, dataDir, url).stop()

	diff := func(args ...string) ran {
		return runCommand(t, nil, "", append([]string{"backup", "diff", dataDir, "--for-import", "default"}, args...)...)
	}
	diff(url).endsWith(t, exitOK, "to import: 0", "again with --cluster-id "+sibling.id)
	diff(url, "--strict").endsWith(t, exitInternal, "to import: 0", "again with --cluster-id "+sibling.id, "may lack keys that have run")
	for _, args := range [][]string{{url, "--cluster-id", sibling.id, "--strict"}, {siblingDir}} {
		got := diff(args...)
		got.endsWith(t, exitOK)
		if got.stdout != `{"namespace":"default","key":"mail-of-sibling","verdict":"committed"}`+"\n" || strings.Contains(got.stderr, "--cluster-id") {
			t.Errorf("with %v: %+v", args, got)
		}
	}
}
