package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// A single node goes back to a snapshot of its data. It refuses to start, and the command
// that it prints leads to a cluster in which the forgotten key does not run again.
func TestNodeRefusesAnOldCopyOfItsData(t *testing.T) {
	t.Parallel()
	for way, every := range map[string]string{"onced recover": "1h", "onced backup restore": "1s"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			n := newSingleNode(t)
			n.startAndAwaitReady()
			nodetest.Eventually(t, "the first backup is written", func() bool { return n.highestBackupIndex() > 0 })
			n.proc.Kill()
			snapshot := filepath.Join(t.TempDir(), "snapshot")
			if err := os.CopyFS(snapshot, os.DirFS(n.data)); err != nil {
				t.Fatal(err)
			}
			n.startAndAwaitReady("--backup-every", every) // a crash alone is not refused
			n.requireResponseStatus(201, n.reserve("forgotten-0001"))
			if every == "1s" {
				for range 2 { // the second has begun after the key
					before := n.highestBackupIndex()
					nodetest.Eventually(t, "another backup is written", func() bool { return n.highestBackupIndex() > before })
				}
			}
			awaitWitnessAtAppliedIndex(t, n.backups, n.get(0, "/metrics").raw)
			n.proc.Kill()
			if err := os.RemoveAll(n.data); err != nil {
				t.Fatal(err)
			}
			mustRename(t, snapshot, n.data)

			n.start()
			said := fmt.Sprintln("exit", n.proc.WaitForExit(), n.proc.Stderr.String())
			command := strings.ReplaceAll(regexp.MustCompile(way+" .*").FindString(said), "'", "")
			if !strings.Contains(said, "exit 78") || !strings.Contains(said, "is an old copy") || command == "" {
				t.Fatalf("want a refusal that names %s: %s", way, said)
			}
			if every == "1s" {
				mustRename(t, n.data, snapshot)
				n.wantCLISuccess(append([]string{"backup", "restore", n.backups, "--dry-run"}, n.flags...),
					"the newest intact backup is "+strings.Fields(command)[3])
			}
			n.wantCLISuccess(strings.Fields(command)[1:], "Held: default")
			n.startAndAwaitReady()
			if a := n.reserve("forgotten-0001"); a.status != 409 {
				t.Errorf("reserve of a key that ran after the snapshot: got %s, want 409", a)
			}
		})
	}
}

// The data of two nodes goes back to snapshots, and the third node is down. The two are a
// majority, and only the witnesses in their backup directories show that the data is old.
func TestTwoNodesWithOldDataFormNoMajority(t *testing.T) {
	t.Parallel()
	c := nodetest.StartCluster(t)
	stopAll := func() {
		for _, p := range c.Procs {
			p.Signal(syscall.SIGTERM)
		}
		for _, p := range c.Procs {
			p.WaitForExit()
		}
	}

	stopAll()
	for _, n := range c.Nodes[:2] {
		if err := os.CopyFS(n.Data+".snapshot", os.DirFS(n.Data)); err != nil {
			t.Fatal(err)
		}
	}

	if err := c.Cluster.Start(t.Context(), c.Members...); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes[:2] {
		request, _ := http.NewRequest("GET", "https://"+n.HTTP+"/metrics", nil)
		request.Header.Set("Authorization", "Bearer "+c.Token)
		response, err := c.Client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		metrics, _ := io.ReadAll(response.Body)
		response.Body.Close()
		awaitWitnessAtAppliedIndex(t, filepath.Join(c.Dir, n.ID, "backups"), metrics)
	}

	stopAll()
	for i, n := range c.Nodes[:2] {
		mustRename(t, n.Data, n.Data+".lost")
		mustRename(t, n.Data+".snapshot", n.Data)
		if p := c.StartNode(i); p.WaitForExit() != 78 || !strings.Contains(p.Stderr.String(), "no other node responds") {
			t.Fatalf("starting %s alone on old data: want exit 78 and \"no other node responds\": %s", n.ID, p.Stderr.String())
		}
	}

	c.StartNode(2).WaitForLine("not ready yet")
	if p := c.StartNode(0); p.WaitForExit() != 78 || !strings.Contains(p.Stderr.String(), "on n3: onced recover") {
		t.Errorf("starting n1 on old data beside n3: want exit 78 and the advice to recover n3: %s", p.Stderr.String())
	}
}
