package identity

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/onced/onced/cluster/storage"
)

var threeMembers = []Member{{ID: "n1", Address: "h1:1"}, {ID: "n2", Address: "h2:1"}, {ID: "n3", Address: "h3:1"}}

func mustOpenIdentity(t *testing.T, dir, nodeID string) *Store {
	t.Helper()
	s, err := Open(dir, nodeID, threeMembers, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// assertHaltError checks for a *HaltError of one line with this code and text.
func assertHaltError(t testing.TB, err error, code int, what string) {
	t.Helper()
	var h *storage.HaltError
	if !errors.As(err, &h) {
		t.Fatalf("got %v, want a HaltError that says %q", err, what)
	}
	if h.ExitCode != code || !strings.Contains(h.Error(), what) || strings.Contains(h.Error(), "\n") {
		t.Fatalf("the node halts with exit code %d, %q; want %d and one line with %q",
			h.ExitCode, h.Error(), code, what)
	}
}

func TestIdentitySurvivesReopening(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	s := mustOpenIdentity(t, dir, "n1")
	first := s.Get()
	if first.Initialised || len(first.Instance) != 32 || first.Instances["n1"] != first.Instance {
		t.Fatalf("a new identity is %+v, want it uninitialised, and listing its own instance id of 32 characters",
			first)
	}
	if got := mustOpenIdentity(t, dir, "n1").Get(); !cmp.Equal(got, first) {
		t.Fatalf("the new identity differs after reopening (-want +got):\n%s", cmp.Diff(first, got))
	}

	err := s.Update(func(id *Identity) {
		id.Initialised, id.ClusterID = true, "c1"
		id.Instances["n2"] = "other"
	})
	if err != nil {
		t.Fatal(err)
	}
	want := s.Get()
	if got := mustOpenIdentity(t, dir, "n1").Get(); !cmp.Equal(got, want) || !got.Initialised || got.Instances["n2"] != "other" {
		t.Fatalf("the identity lacks its update after reopening (-want +got):\n%s", cmp.Diff(want, got))
	}

	for path, mode := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, FileName): 0o600, filepath.Join(dir, "LOCK"): 0o600} {
		st, err := os.Stat(path)
		if err != nil {
			t.Error(err)
		} else if st.Mode().Perm() != mode {
			t.Errorf("permissions of %s = %v, want %v", path, st.Mode().Perm(), mode)
		}
	}
}

func TestIdentityInMemoryIsUniqueAndUpdatable(t *testing.T) {
	t.Parallel()
	a, b := mustOpenIdentity(t, "", "n1"), mustOpenIdentity(t, "", "n1")
	if a.Get().Instance == b.Get().Instance {
		t.Fatal("two identities in memory have the same instance id")
	}
	got := a.Get()
	got.Instances["n2"] = "mine alone"
	if a.Get().Instances["n2"] != "" {
		t.Fatal("get does not give a copy")
	}
	if err := a.Update(func(id *Identity) { id.Initialised = true }); err != nil || !a.Get().Initialised {
		t.Fatalf("update of an identity in memory: error %v, want success and the change kept", err)
	}
}

func TestIdentityFileIsNotRewrittenIfNothingChanged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := mustOpenIdentity(t, dir, "n1")
	if err := os.Remove(s.path); err != nil {
		t.Fatal(err)
	}
	if err := s.Update(func(id *Identity) { id.Initialised = false }); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(s.path); err == nil {
		t.Fatal("the identity file was written although nothing changed")
	}
}

// After a failed write the identity is unchanged, in memory, too.
func TestIdentityIsUnchangedAfterAFailedWrite(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	s := mustOpenIdentity(t, dir, "n1")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := s.Update(func(id *Identity) { id.Initialised = true }); err == nil || s.Get().Initialised {
		t.Fatalf("update without a data directory: error %v, initialised %v; want an error and no change",
			err, s.Get().Initialised)
	}
}

func TestIdentityRefusesForeignOrIncompleteData(t *testing.T) {
	t.Parallel()
	open := func(dir, id string) error {
		_, err := Open(dir, id, threeMembers, rand.Reader)
		return err
	}

	t.Run("another node's directory", func(t *testing.T) {
		dir := t.TempDir()
		mustOpenIdentity(t, dir, "n1")
		assertHaltError(t, open(dir, "n2"), storage.ExitRefused, "belongs to node n1, not to n2")
	})

	t.Run("data without an identity", func(t *testing.T) {
		for _, name := range []string{storage.VoteFile, storage.LogDir, storage.StateDir, storage.SnapshotsDir} {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600); err != nil {
				t.Fatal(err)
			}
			assertHaltError(t, open(dir, "n1"), storage.ExitRefused, "holds "+name+" but no identity.json")
			if _, err := os.Stat(filepath.Join(dir, FileName)); err == nil {
				t.Fatal("the refused start has created an identity file")
			}
		}
	})

	t.Run("list put right before the first start", func(t *testing.T) {
		dir := t.TempDir()
		instance := mustOpenIdentity(t, dir, "n1").Get().Instance
		list := []Member{{ID: "n1", Address: "h1:1"}, {ID: "n2", Address: "h2:2"}}
		s, err := Open(dir, "n1", list, rand.Reader)
		if err != nil {
			t.Fatalf("opening with a corrected list: %v", err)
		} else if !cmp.Equal(s.Get().Members, list) || s.Get().Instance != instance {
			t.Fatalf("opening with a corrected list: identity %+v; want the new members and the same instance", s.Get())
		}
		if err := s.Update(func(id *Identity) { id.Initialised = true }); err != nil {
			t.Fatal(err)
		}
		// After the first start the log has the members.
		if s, err = Open(dir, "n1", threeMembers, rand.Reader); err != nil {
			t.Fatalf("opening with another list after the first start: %v", err)
		} else if !cmp.Equal(s.Get().Members, list) {
			t.Fatalf("opening with another list after the first start: identity %+v; want the stored members", s.Get())
		}
		if _, err := Open(dir, "n1", list, rand.Reader); err != nil {
			t.Fatal(err)
		}
	})

	t.Run("initialised, nothing stored", func(t *testing.T) {
		id := Identity{NodeID: "n2", Initialised: true}
		assertHaltError(t, CheckRaftStateNotLost(id, false), storage.ExitRefused, "n2 has started before, but its log is empty")
		for _, ok := range []error{
			CheckRaftStateNotLost(id, true),
			CheckRaftStateNotLost(Identity{}, false),
			CheckRaftStateNotLost(Identity{}, true),
		} {
			if ok != nil {
				t.Errorf("a node that is new, or still has its log, is refused: %v", ok)
			}
		}
	})
}

// Each cut and each flipped bit of identity.json is refused or harmless.
func TestIdentityFileDamageIsDetected(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	dir := t.TempDir()
	s := mustOpenIdentity(t, dir, "n1")
	if err := s.Update(func(id *Identity) { id.Initialised, id.Instances["n2"] = true, "abc" }); err != nil {
		t.Fatal(err)
	}
	want := s.Get()
	good, err := os.ReadFile(s.path)
	if err != nil {
		t.Fatal(err)
	}

	try := func(b []byte, what string, at int) {
		if err := os.WriteFile(s.path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := Open(dir, "n1", threeMembers, rand.Reader)
		if err == nil && !cmp.Equal(got.Get(), want) {
			t.Fatalf("%s %d: the damaged identity file is accepted (-want +got):\n%s",
				what, at, cmp.Diff(want, got.Get()))
		}
		if err != nil {
			assertHaltError(t, err, storage.ExitRefused, "is damaged")
		}
	}

	for i := range good {
		try(good[:i], "cut at", i)
		for _, bit := range []int{i % 8, (i + 5) % 8} {
			b := append([]byte(nil), good...)
			b[i] ^= 1 << bit
			try(b, "flip at", i*8+bit)
		}
	}
}
