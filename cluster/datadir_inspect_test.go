package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

func TestInspectDataDir(t *testing.T) {
	t.Parallel()
	started := identity.Identity{NodeID: "n1", Instance: "a", Initialised: true, Level: fsm.Level}
	later := identity.Identity{NodeID: "n1", Instance: "a", Initialised: true, Level: fsm.Level + 1}
	for _, c := range []struct {
		name    string
		fill    func(dir string) error
		started bool
		refusal string
	}{
		{"a new disk", func(dir string) error { return os.Mkdir(dir+"/lost+found", 0o700) }, false, ""},
		{"a started node", func(dir string) error { return identity.WriteFile(filepath.Join(dir, identity.FileName), started) }, true, ""},
		{"a later version", func(dir string) error { return identity.WriteFile(filepath.Join(dir, identity.FileName), later) }, true, "feature level"},
		{"a damaged identity", func(dir string) error { return os.WriteFile(filepath.Join(dir, identity.FileName), nil, 0o600) }, false, "not an identity"},
		{"a log without an identity", func(dir string) error { return os.Mkdir(filepath.Join(dir, storage.LogDir), 0o700) }, false, "but no identity.json"},
		{"a restore that was killed", func(dir string) error {
			if err := os.Mkdir(storage.ReplacementPath(dir), 0o700); err != nil {
				return err
			}
			return identity.WriteFile(filepath.Join(storage.ReplacementPath(dir), identity.FileName), started)
		}, true, ""},
	} {
		dir := t.TempDir()
		if err := c.fill(dir); err != nil {
			t.Fatal(err)
		}
		got, err := InspectDataDir(dir, "v1")
		if got.Started != c.started || (err != nil) != (c.refusal != "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: started = %v, error = %v; want %v, and %q", c.name, got.Started, err, c.started, c.refusal)
		}
	}
}
