package chaos

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRestoredStateHashMustMatchWhatNodesRecorded(t *testing.T) {
	t.Parallel()
	const seven, eight = "0000000000000007", "0000000000000008"
	dir := t.TempDir()
	nodes := []*Node{{Log: filepath.Join(dir, "n1.log")}, {Log: filepath.Join(dir, "n2.log")}}
	var all stateHashTraces
	read := func(n *Node, text string) error {
		if err := os.WriteFile(hashTracePath(n), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return all.read(nodes)
	}

	for _, text := range []string{"7 " + seven + "\n8 0000", "7 " + seven + "\n8 " + eight + "\n"} {
		if err := read(nodes[0], text); err != nil {
			t.Fatal(err)
		}
	}

	if err := all.checkRestore(restoreOutput{Index: 8, StateHash: eight}, 8); err != nil {
		t.Error(err)
	}
	for says, got := range map[string]restoreOutput{
		"had promised 8":      {Index: 7, StateHash: seven},
		"the nodes had":       {Index: 8, StateHash: seven},
		"no node has applied": {Index: 9, StateHash: eight},
	} {
		if err := all.checkRestore(got, 8); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("check of the restore %+v: error = %v, want %q", got, err, says)
		}
	}

	if err := read(nodes[1], "7 "+eight+"\n"); err == nil {
		t.Error("nodes with different states were not noticed")
	}
}
