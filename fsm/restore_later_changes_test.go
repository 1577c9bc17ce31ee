package fsm

import (
	"crypto/sha256"
	"testing"
	"time"
)

// logAfterBackup is a cluster that goes on after a backup, and the changes that a restore reads from its log.
type logAfterBackup struct {
	*testMachine
	restored *Machine
	changes  *LaterChanges
}

func newLogAfterBackup(t *testing.T, tm *testMachine) logAfterBackup {
	restored := loadSnapshot(t, snapshotOf(t, tm.m))
	return logAfterBackup{tm, restored, NewLaterChanges(restored)}
}

func (l logAfterBackup) applyAndRead(c *Command) Result {
	res := l.advanceClock(time.Second).apply(c)
	l.changes.Read(l.m.Index(), &Entry{TimeUs: int64(l.now), Commands: []*Command{c}})
	return res
}

func (l logAfterBackup) versionOf(name string) uint64 { return l.m.Credentials().ByName(name).Version }

func (l logAfterBackup) finishRestore(t *testing.T) *Machine {
	l.restored.FenceRestore(l.now, "new", true)
	l.restored.RepeatLaterRedactions(l.changes)
	l.restored.TakeLaterCredentials(l.changes)
	assertIndexesAndCountsConsistent(t, l.restored)
	return loadSnapshot(t, snapshotOf(t, reopenMachine(t, l.restored))) // which checks the state hash
}

func assertSecretsWork(t *testing.T, m *Machine, want map[string]bool) {
	t.Helper()
	for secret, works := range want {
		if c, _ := m.Credentials().BySecret(sha256.Sum256([]byte(secret))); (c != nil) != works {
			t.Errorf("the secret %q works: %t, want %t", secret, c != nil, works)
		}
	}
}

func TestRestoreTakesTheLatestCredentials(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	tm.mustApply(putCredentialCmd(newTestCredential("admin", RoleAdmin, "admin", "*"), 0))
	for _, name := range []string{"revoked", "rotated", "same"} {
		tm.mustApply(putCredentialCmd(newTestCredential(name, RoleWrite, name, "default"), 0))
	}

	l := newLogAfterBackup(t, tm)
	l.applyAndRead(deleteCredentialCmd("revoked", l.versionOf("revoked")))
	l.applyAndRead(putCredentialCmd(newTestCredential("rotated", RoleWrite, "second", "default"), l.versionOf("rotated")))
	l.applyAndRead(putCredentialCmd(newTestCredential("rotated", RoleWrite, "third", "default"), l.versionOf("rotated")))
	l.applyAndRead(putCredentialCmd(newTestCredential("created", RoleRead, "created", "default"), 0))
	late := putCredentialCmd(newTestCredential("late", RoleRead, "late", "default"), 0)
	late.NotAfterUs = int64(l.now)
	for _, refused := range []*Command{
		late, deleteCredentialCmd("same", 1), deleteCredentialCmd("admin", l.versionOf("admin")),
		putCredentialCmd(newTestCredential("same", RoleAdmin, "taken", "*"), 0),
	} {
		if res := l.applyAndRead(refused); res.Code == "" {
			t.Fatalf("%v was not refused", refused)
		}
	}

	changed := ""
	for _, c := range l.changes.ChangedCredentials() {
		changed += c.Name + " "
	}
	if changed != "created revoked rotated " {
		t.Errorf("changed credentials = %q, want created, revoked and rotated", changed)
	}
	m := l.finishRestore(t)
	assertSecretsWork(t, m, map[string]bool{
		"admin": true, "same": true, "third": true, "created": true,
		"revoked": false, "rotated": false, "second": false, "late": false, "taken": false,
	})
	if v := m.Credentials().ByName("rotated").Version; v > m.Index() {
		t.Errorf("version = %d, want none that a change after index %d could get again", v, m.Index())
	}
}

func TestRevocationAfterAGapCounts(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	tm.mustApply(putCredentialCmd(newTestCredential("laptop", RoleWrite, "first", "default"), 0))

	l := newLogAfterBackup(t, tm)
	l.mustApply(putCredentialCmd(newTestCredential("laptop", RoleWrite, "second", "default"), l.versionOf("laptop")))
	l.mustApply(putCredentialCmd(newTestCredential("shop", RoleWrite, "lost", "default"), 0))
	l.applyAndRead(deleteCredentialCmd("laptop", l.versionOf("laptop")))
	l.applyAndRead(putCredentialCmd(newTestCredential("shop", RoleWrite, "new", "default"), l.versionOf("shop")))
	assertSecretsWork(t, l.finishRestore(t), map[string]bool{"first": false, "second": false, "lost": false, "new": true})
}

func TestRestoreRepeatsLaterRedactions(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	for _, key := range []string{"erased-0001", "too-late-0001", "other-0001"} {
		tm.mustApply(commitCmd(key, tm.mustApply(reserveCmd(key, "a")).Record.Token, "o"))
	}
	running := tm.mustApply(reserveCmd("running-0001", "a")).Record

	l := newLogAfterBackup(t, tm)
	erase, late := redactCmd("erased-0001"), redactCmd("too-late-0001")
	erase.Actor, erase.NotAfterUs, late.NotAfterUs = "alice", int64(l.now.Add(time.Second)), int64(l.now)
	for _, c := range []*Command{erase, late, commitCmd(running.Key, running.Token, "o"), redactCmd(running.Key), redactCmd("unknown-0001")} {
		l.applyAndRead(c)
	}

	m := l.finishRestore(t)
	for key, want := range map[string]bool{"erased-0001": false, "too-late-0001": true, "other-0001": true} {
		if r, _ := m.Record("default", key); r.HasResponse != want || r.Status != Committed {
			t.Errorf("%s = %+v, want it committed, and with a response: %t", key, r, want)
		}
	}
	if last := m.AuditBefore(0, 1)[0]; last.Action != "redact" || last.Key != "erased-0001" || last.Actor != "alice" {
		t.Errorf("last audit entry = %v, want alice's redaction", last)
	}
}
