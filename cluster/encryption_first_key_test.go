package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/encryption"
)

func newKeyring(t *testing.T, keys ...encryption.Key) *encryption.Keyring {
	t.Helper()
	file, text := filepath.Join(t.TempDir(), "keys"), ""
	for _, k := range keys {
		text += k.Line(time.Time{})
	}
	written := os.WriteFile(file, []byte(text), 0o600)
	ring, err := encryption.Open(file)
	if err = errors.Join(written, err); err != nil {
		t.Fatal(err)
	}
	return ring
}

func TestOnlyANewClusterActivatesTheLastKeyOfItsFile(t *testing.T) {
	t.Parallel()
	old, last := encryption.NewKey(), encryption.NewKey()
	restart := func(*testing.T, *testCluster, string, []byte) {}
	replayLog := func(t *testing.T, _ *testCluster, data string, _ []byte) {
		if err := os.RemoveAll(filepath.Join(data, storage.StateDir)); err != nil {
			t.Fatal(err)
		}
	}
	restore := func(t *testing.T, c *testCluster, data string, backup []byte) {
		removed := os.RemoveAll(data)
		if _, err := restoreOptions(data).FromBackup(c.members[0], bytes.NewReader(backup)); errors.Join(removed, err) != nil {
			t.Fatalf("removing the data: %v; restoring: %v", removed, err)
		}
	}
	recover := func(t *testing.T, _ *testCluster, data string, _ []byte) {
		if _, err := restoreOptions(data).FromSurvivor([]string{"none"}); err != nil {
			t.Fatal(err)
		}
	}

	for name, tc := range map[string]struct {
		founded []encryption.Key
		then    func(t *testing.T, c *testCluster, data string, backup []byte)
		want    encryption.ID
	}{
		"restarted in clear":            {nil, restart, 0},
		"restarted before its log runs": {[]encryption.Key{old}, replayLog, old.ID()},
		"restored in clear":             {nil, restore, last.ID()},
		"restored before a rotation":    {[]encryption.Key{old}, restore, last.ID()},
		"recovered in clear":            {nil, recover, last.ID()},
		"recovered with a key":          {[]encryption.Key{old}, recover, old.ID()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t *testing.T) {
				ring := newKeyring(t, tc.founded...)
				c := startTestCluster(t, 1, t.TempDir(), func(cfg *Config) { cfg.Keyring = ring })
				wantKey := func(when string, want encryption.ID) {
					t.Helper()
					if got, _ := c.nodes[0].neededEncryptionKeys(); got != want {
						t.Fatalf("the current key %s = %v, want %v", when, got, want)
					}
				}
				startWith := func(keys ...encryption.Key) {
					ring = newKeyring(t, keys...)
					if err := c.startNode(0); err != nil {
						t.Fatal(err)
					}
					c.waitReady()
				}
				if tc.founded != nil {
					wantKey("after the founding", old.ID())
				}

				var backup bytes.Buffer
				view := c.nodes[0].View()
				_, err := view.WriteTo(&backup)
				view.Release()
				if err != nil {
					t.Fatal(err)
				}
				c.crash(0)
				tc.then(t, c, filepath.Join(c.dir, "n1"), backup.Bytes())
				startWith(old, last)
				wantKey("at the next start", tc.want)

				c.crash(0)
				startWith(old, last, encryption.NewKey())
				wantKey("after a restart with one more key", tc.want)
			})
		})
	}
}
