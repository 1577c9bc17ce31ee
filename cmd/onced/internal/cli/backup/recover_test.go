package backup

import (
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
)

func TestNodeAddCommandsListTheFormerMembers(t *testing.T) {
	t.Parallel()
	o := reseed.Outline{
		Members: []cluster.Member{{ID: "n1", Address: "a:4748"}, {ID: "n2", Address: "b:4748"}, {ID: "n3", Address: "[::1]:9001", Learner: true}},
		APIs:    map[string]string{"n3": "https://[::1]:8443"},
	}
	for address, want := range map[string]string{
		"a:4748":         "onced node add n2=b; onced node add 'n3=[::1]:8443:9001' --learner",
		"elsewhere:4748": "onced node add n9=c:5000",
	} {
		o.Self = cluster.Member{ID: "n1", Address: address}
		if got := commandsToAddFormerMembers(o, []cluster.Member{o.Self, {ID: "n9", Address: "c:5001"}}); got != want {
			t.Errorf("commands to add the former members to a node at %s = %q, want %q", address, got, want)
		}
	}
}

// What recover and restore print starts the node when it is pasted.
func TestPrintedServerCommandKeepsAndQuotesFlags(t *testing.T) {
	t.Parallel()
	cmd := recoverCommand(&cli.App{})
	args := []string{"--data-dir=a b", "--insecure", "--raft-multiplier=3"}
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	line := settings.ServerCommandLine(cmd, "")
	if line != "onced server --data-dir 'a b' --raft-multiplier 3 --insecure=true" {
		t.Errorf("serverCommandLine = %q, want onced server with the flags %q, quoted for a shell", line, args)
	}
}

func TestRecoverWarnsOfANewerArchiveBeforeItChangesAnything(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	url, dataDir, stale := t.TempDir(), t.TempDir(), t.TempDir()
	startArchivingNode(t, dataDir, url).stop()
	if err := os.CopyFS(stale, os.DirFS(dataDir)); err != nil {
		t.Fatal(err)
	}
	n := startArchivingNode(t, dataDir, url)
	n.commitKeyAndAwaitArchive("default", "mail-sent")
	n.stop()
	for dir, want := range map[string]bool{stale: true, dataDir: false} {
		got := program.Run(t, nil, "", "recover", "--data-dir", dir, "--archive", url)
		if got.AssertExitAndOutput(t, cli.ExitOK); strings.Contains(got.Stderr, "the archive is newer") != want {
			t.Errorf("recover: %+v, want a warning that the archive is newer: %t", got, want)
		}
	}
}
