package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/internal/lab/nodetest"
)

// singleNode is a cluster of one node, with backups.
type singleNode struct {
	*nodesAPI
	proc          *nodetest.Process
	data, backups string
	flags         []string
}

func newSingleNode(t *testing.T) *singleNode {
	dir, port := t.TempDir(), nodetest.FreeBlock(t)
	n := &singleNode{nodesAPI: newNodesAPI(t, port), data: filepath.Join(dir, "data"), backups: filepath.Join(dir, "backups")}
	n.flags = []string{"--data-dir", n.data, "--backup-dir", n.backups, "--http-addr", nodetest.Address(port), "--peer-addr", nodetest.Address(port + 1)}
	return n
}

func (n *singleNode) start(more ...string) {
	n.proc = nodetest.Start(n.t, append(append([]string{"server", "--drain-delay", "0s"}, n.flags...), more...)...)
}

func (n *singleNode) startAndAwaitReady(more ...string) {
	n.start(more...)
	n.proc.Says("ready, leader")
}

func (n *singleNode) reserve(key string) *apiResponse {
	return n.do(0, "POST", "/v1/namespaces/default/reserve", `{"key":"`+key+`"}`)
}

// highestBackupIndex returns the highest log index of the backups.
func (n *singleNode) highestBackupIndex() (highest int) {
	files, _ := filepath.Glob(filepath.Join(n.backups, "[^.]*.onced"))
	for _, file := range files {
		index, _ := strconv.Atoi(strings.TrimSuffix(file[strings.LastIndex(file, "-")+1:], ".onced"))
		highest = max(highest, index)
	}
	return highest
}

// awaitWitness waits until the copy of the witness file has the applied index of the metrics,
// for every node.
func awaitWitness(t *testing.T, backups string, metrics []byte) {
	t.Helper()
	applied, _ := strconv.Atoi(string(regexp.MustCompile(`(?m)^onced_applied_index (\d+)$`).FindSubmatch(metrics)[1]))
	nodetest.Eventually(t, "the backup directory knows how far the log has got", func() bool {
		files, _ := filepath.Glob(filepath.Join(backups, ".witness-*.json"))
		var nodes map[string]struct{ Index int }
		for _, file := range files {
			text, _ := os.ReadFile(file)
			_ = json.Unmarshal(text, &nodes, json.MatchCaseInsensitiveNames(true))
		}
		for _, n := range nodes {
			if n.Index < applied {
				return false
			}
		}
		return len(nodes) > 0
	})
}

// A single node goes back to a snapshot of its data. It refuses to start, and the command
// that it prints leads to a cluster in which the forgotten key does not run again.
func TestASnapshotOfTheDataIsRefused(t *testing.T) {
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
			n.mustStatus(201, n.reserve("forgotten-0001"))
			if every == "1s" {
				for range 2 { // the second has begun after the key
					before := n.highestBackupIndex()
					nodetest.Eventually(t, "another backup is written", func() bool { return n.highestBackupIndex() > before })
				}
			}
			awaitWitness(t, n.backups, n.get(0, "/metrics").raw)
			n.proc.Kill()
			if err := os.RemoveAll(n.data); err != nil {
				t.Fatal(err)
			}
			mustRename(t, snapshot, n.data)

			n.start()
			said := fmt.Sprintln("exit", n.proc.Exit(), n.proc.Stderr.String())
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
func TestTwoSnapshotsAreNoMajority(t *testing.T) {
	t.Parallel()
	c := nodetest.StartCluster(t)
	stopAll := func() {
		for _, p := range c.Procs {
			p.Signal(syscall.SIGTERM)
		}
		for _, p := range c.Procs {
			p.Exit()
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
		awaitWitness(t, filepath.Join(c.Dir, n.ID, "backups"), metrics)
	}

	stopAll()
	for i, n := range c.Nodes[:2] {
		mustRename(t, n.Data, n.Data+".lost")
		mustRename(t, n.Data+".snapshot", n.Data)
		if p := c.Start(i); p.Exit() != 78 || !strings.Contains(p.Stderr.String(), "no other node responds") {
			t.Fatalf("starting %s alone on old data: want exit 78 and \"no other node responds\": %s", n.ID, p.Stderr.String())
		}
	}

	c.Start(2).Says("not ready yet")
	if p := c.Start(0); p.Exit() != 78 || !strings.Contains(p.Stderr.String(), "on n3: onced recover") {
		t.Errorf("starting n1 on old data beside n3: want exit 78 and the advice to recover n3: %s", p.Stderr.String())
	}
}

// Faults that do not stop a node are named in the first line of the status, by every node.
func TestStatusNamesWarnings(t *testing.T) {
	t.Parallel()
	c := nodetest.StartCluster(t, "--backup-every", "1s")
	awaitStatus := func(begin string, parts ...string) {
		t.Helper()
		nodetest.Eventually(t, fmt.Sprintf("the status says %q and %q", begin, parts), func() bool {
			status := exec.Command(nodetest.Onced(t), "status", "--endpoints", c.URLs()[0], "--ca-file", c.CAFile)
			status.Env = []string{"ONCED_TOKEN=" + c.Token}
			out, err := status.Output()
			missing := slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(string(out), part) })
			return err == nil && strings.HasPrefix(string(out), begin) && !missing
		})
	}
	awaitStatus("Healthy.")
	backups, key := filepath.Join(c.Dir, "n2", "backups"), filepath.Join(c.Dir, "n3", "tls", "node.key")
	nodetest.Eventually(t, "a file is in the place of the backup directory", func() bool {
		_ = os.RemoveAll(backups) // the node may make it again just now
		return os.WriteFile(backups, nil, 0o600) == nil
	})
	mustRename(t, key, key+".aside")
	awaitStatus("Working, with warnings: backups fail on n2; old data would go unnoticed on n2; unusable certificates on n3. ",
		"1 may be lost", "not a directory", "To do: do not restart the node")
	mustRename(t, backups, backups+".aside")
	mustRename(t, key+".aside", key)
	awaitStatus("Healthy.")
}
