package admin

import (
	"testing"

	"github.com/onced/onced/idem"
)

func TestOnlyOlderEncryptionKeysAreShownAsNotNeeded(t *testing.T) {
	t.Parallel()
	nodes := make([]idem.NodeStatus, 2)
	for i, file := range [][]string{{"old", "current"}, {"old", "current", "newer", "newest"}} {
		for _, id := range file {
			nodes[i].EncryptionKeys = nodes[i].EncryptionKeys.With(id)
		}
	}
	for id, want := range map[string]string{"old": "not needed", "current": "current", "newer": "not activated", "newest": "not activated"} {
		if got := describeEncryptionKeyState(idem.EncryptionKey{ID: id}, "current", nodes); got != want {
			t.Errorf("state of the encryption key %q = %q, want %q", id, got, want)
		}
	}
	if got := describeEncryptionKeyState(idem.EncryptionKey{ID: "old"}, "", nodes); got != "not activated" {
		t.Errorf("state of an encryption key while encryption is off = %q, want \"not activated\"", got)
	}
}

func TestWarningNamesANodeOnceForTwoMissingEncryptionKeys(t *testing.T) {
	t.Parallel()
	var warnings []idem.Warning
	for _, node := range []string{"n10", "n10", "n1", "n1"} {
		warnings = append(warnings, idem.Warning{Node: node, Kind: "encryption_key_missing"})
	}
	groups := idem.GroupWarnings(warnings, func(w idem.Warning) string { return w.Kind })
	if len(groups) != 1 || groups[0].Node != "n10, n1" {
		t.Errorf("GroupWarnings = %v, want one group for \"n10, n1\"", groups)
	}
}
