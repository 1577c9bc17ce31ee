package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// wantStartRefused checks that node i exits by itself, with this code and one sentence that
// says what to do, and without a stack trace.
func (c *diskCluster) wantStartRefused(t *testing.T, i, code int, says ...string) {
	t.Helper()
	got := c.proc[i].WaitForExit()
	text := c.proc[i].Stderr.String()
	last := text[strings.LastIndex("\n"+strings.TrimRight(text, "\n"), "\n"):]
	if got != code {
		t.Errorf("n%d ended with %d, want %d: %s", i+1, got, code, last)
	}
	for _, s := range says {
		if !strings.Contains(last, s) {
			t.Errorf("n%d ended without saying %q: %s", i+1, s, last)
		}
	}
	if strings.Contains(text, "goroutine ") || strings.Contains(text, "panic") {
		t.Errorf("n%d ended with a stack:\n%s", i+1, c.proc[i].Stderr.Tail())
	}
	t.Logf("exit %d: %s", got, strings.TrimSpace(last))
}

// TestB09_NodeWithLostDataRefusesToStart: a member whose data is gone stays out, an emptied log is
// refused, on one node and on two, and putting the old data back fixes it.
func TestB09_NodeWithLostDataRefusesToStart(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t)
	const held = `{"key":"damage-key-0001","attemptId":"attempt-0123456789","lease":"10m"}`
	token := c.requireResponseStatus(201, c.do(0, "POST", "/v1/namespaces/default/reserve", held)).Token
	check := func(i int, when string) {
		t.Helper()
		if a := c.do(i, "POST", "/v1/namespaces/default/reserve", held); a.status != 201 || a.Token != token || !*a.Resumed {
			t.Errorf("%s, n%d: %s, want token %s", when, i+1, a, token)
		}
	}

	// Wiped: the disk is away.
	c.proc[2].Kill()
	aside := filepath.Join(c.dir, "aside")
	mustRename(t, c.dataDir(2), aside)
	c.start(2)
	c.wantStartRefused(t, 2, 78, "n3 was a member of this cluster with other data", "Put the old disk back. If it is lost: onced node remove n3")
	check(0, "n3 wiped")
	check(1, "n3 wiped")
	// Again, with what the refused start left.
	c.start(2)
	c.wantStartRefused(t, 2, 78, "n3 was a member of this cluster with other data")
	if err := os.RemoveAll(c.dataDir(2)); err != nil {
		t.Fatal(err)
	}
	mustRename(t, aside, c.dataDir(2))
	c.start(2)
	c.awaitReady(2)
	check(2, "old disk put back")

	// Damaged on two nodes, a quorum.
	c.stopAll()
	vote := func(i int) string { return filepath.Join(c.dataDir(i), "raft.db") }
	whole := [3][]byte{}
	for i := range 3 {
		whole[i] = mustReadFile(t, vote(i))
	}
	for _, size := range []int{0, 1, len(whole[0]) / 2} {
		for i := range 2 {
			mustWriteFile(t, vote(i), whole[i][:size])
		}
		c.startAll()
		for i := range 2 {
			c.wantStartRefused(t, i, 70, fmt.Sprintf("n%d", i+1), "is damaged (")
		}
		// The third is whole and alone: it must not decide anything.
		a := c.do(2, "POST", "/v1/namespaces/default/reserve", held, "Onced-Timeout", "300ms")
		if a.err == nil && a.status != 503 {
			t.Errorf("reserve at n3 while raft.db of n1 and n2 is cut to %d bytes: got %s, want 503", size, a)
		}
		c.proc[2].Signal(syscall.SIGTERM)
		c.proc[2].WaitForExit()
	}
	for i := range 2 {
		mustWriteFile(t, vote(i), whole[i])
	}
	c.startAll()
	c.awaitReady(0, 1, 2)
	for i := range 3 {
		check(i, "votes put back")
	}
	// The log of n2 is gone, the rest is there.
	c.proc[1].Kill()
	if err := os.RemoveAll(filepath.Join(c.dataDir(1), "log")); err != nil {
		t.Fatal(err)
	}
	c.start(1)
	c.wantStartRefused(t, 1, 70, "log is damaged (reach is missing)")
	check(0, "log of n2 removed")
}

// TestCorruptLogEntryHaltsOnlyItsNode: a stored command that is not what was written halts the node
// that has it, with code 70, and is never applied; the others go on.
func TestCorruptLogEntryHaltsOnlyItsNode(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t)
	const many = 40
	var tokens [many]string
	for k := range many {
		key := fmt.Sprintf("flipped-key-%04d", k)
		tokens[k] = c.requireResponseStatus(201, c.callOperation(k%3, "default", "reserve",
			map[string]any{"key": key, "attemptId": "attempt-0123456789", "lease": "10m"})).Token
	}
	c.awaitSameState(0, 1, 2)

	for round := range 3 {
		i := (c.awaitLeader() + round) % 3
		c.proc[i].Kill()
		text := fmt.Sprintf("flipped-key-%04d", 10*round)
		path, whole := flipBitInLog(t, filepath.Join(c.dataDir(i), "log"), text, round)
		c.start(i)
		c.wantStartRefused(t, i, 70, fmt.Sprintf("n%d", i+1), "damaged")

		// A second start is refused too.
		c.start(i)
		c.wantStartRefused(t, i, 70, "damaged")
		a := c.callOperation((i+1)%3, "default", "reserve", map[string]any{"key": fmt.Sprintf("flipped-more-%04d", round), "lease": "10m"})
		if a.status != 201 {
			t.Errorf("reserve while the damaged node is down: got %s, want 201", a)
		}

		mustWriteFile(t, path, whole)
		c.start(i)
		c.awaitReady(i)
		c.awaitSameState(0, 1, 2)
		for k := range many {
			if r := c.readRecordWithConsistency(i, "default", fmt.Sprintf("flipped-key-%04d", k), "local"); r == nil ||
				r.Token != tokens[k] || r.Version != 1 {
				t.Errorf("n%d with its log put back: record = %s, want version 1 with token %s", i+1, recordJSON(r), tokens[k])
			}
		}
	}
}

// flipBitInLog changes one bit of the log entry that holds text, in the text itself, and
// returns the file and its original content.
func flipBitInLog(t *testing.T, dir, text string, bit int) (path string, whole []byte) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, path := range paths {
		whole := mustReadFile(t, path)
		if at := bytes.Index(whole, []byte(text)); at >= 0 {
			changed := bytes.Clone(whole)
			changed[at+len(text)-1] ^= 1 << bit
			mustWriteFile(t, path, changed)
			return path, whole
		}
	}
	t.Fatalf("no file of %d in %s holds %s", len(paths), dir, text)
	return "", nil
}
