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

// lone is a cluster of one node, with backups.
type lone struct {
	*nodes
	proc          *nodetest.Process
	data, backups string
	flags         []string
}

func newLone(t *testing.T) *lone {
	dir, port := t.TempDir(), nodetest.FreeBlock(t)
	l := &lone{nodes: newNodes(t, port), data: filepath.Join(dir, "data"), backups: filepath.Join(dir, "backups")}
	l.flags = []string{"--data-dir", l.data, "--backup-dir", l.backups, "--http-addr", nodetest.Address(port), "--peer-addr", nodetest.Address(port + 1)}
	return l
}

func (l *lone) start(more ...string) {
	l.proc = nodetest.Start(l.t, append(append([]string{"server", "--drain-delay", "0s"}, l.flags...), more...)...)
}

func (l *lone) serve(more ...string) {
	l.start(more...)
	l.proc.Says("ready, leader")
}

func (l *lone) reserve(key string) *answer {
	return l.do(0, "POST", "/v1/namespaces/default/reserve", `{"key":"`+key+`"}`)
}

// backedUp returns the highest log index of the backups.
func (l *lone) backedUp() (highest int) {
	files, _ := filepath.Glob(filepath.Join(l.backups, "[^.]*.onced"))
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
			l := newLone(t)
			l.serve()
			nodetest.Eventually(t, "the first backup is written", func() bool { return l.backedUp() > 0 })
			l.proc.Kill()
			snapshot := filepath.Join(t.TempDir(), "snapshot")
			if err := os.CopyFS(snapshot, os.DirFS(l.data)); err != nil {
				t.Fatal(err)
			}
			l.serve("--backup-every", every) // a crash alone is not refused
			l.must(201, l.reserve("forgotten-0001"))
			if every == "1s" {
				for range 2 { // the second has begun after the key
					before := l.backedUp()
					nodetest.Eventually(t, "another backup is written", func() bool { return l.backedUp() > before })
				}
			}
			awaitWitness(t, l.backups, l.get(0, "/metrics").raw)
			l.proc.Kill()
			if err := os.RemoveAll(l.data); err != nil {
				t.Fatal(err)
			}
			move(t, snapshot, l.data)

			l.start()
			said := fmt.Sprintln("exit", l.proc.Exit(), l.proc.Stderr.String())
			command := strings.ReplaceAll(regexp.MustCompile(way+" .*").FindString(said), "'", "")
			if !strings.Contains(said, "exit 78") || !strings.Contains(said, "is an old copy") || command == "" {
				t.Fatalf("want a refusal that names %s: %s", way, said)
			}
			if every == "1s" {
				move(t, l.data, snapshot)
				l.does(append([]string{"backup", "restore", l.backups, "--dry-run"}, l.flags...), "the newest intact backup is "+strings.Fields(command)[3])
			}
			l.does(strings.Fields(command)[1:], "Held: default")
			l.serve()
			if a := l.reserve("forgotten-0001"); a.status != 409 {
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
		move(t, n.Data, n.Data+".lost")
		move(t, n.Data+".snapshot", n.Data)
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
	says := func(begin string, parts ...string) {
		t.Helper()
		nodetest.Eventually(t, fmt.Sprintf("the status says %q and %q", begin, parts), func() bool {
			status := exec.Command(nodetest.Onced(t), "status", "--endpoints", c.URLs()[0], "--ca-file", c.CAFile)
			status.Env = []string{"ONCED_TOKEN=" + c.Token}
			out, err := status.Output()
			missing := slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(string(out), part) })
			return err == nil && strings.HasPrefix(string(out), begin) && !missing
		})
	}
	says("Healthy.")
	backups, key := filepath.Join(c.Dir, "n2", "backups"), filepath.Join(c.Dir, "n3", "tls", "node.key")
	nodetest.Eventually(t, "a file is in the place of the backup directory", func() bool {
		_ = os.RemoveAll(backups) // the node may make it again just now
		return os.WriteFile(backups, nil, 0o600) == nil
	})
	move(t, key, key+".aside")
	says("Working, with warnings: backups fail on n2; old data would go unnoticed on n2; unusable certificates on n3. ",
		"1 may be lost", "not a directory", "To do: do not restart the node")
	move(t, backups, backups+".aside")
	move(t, key+".aside", key)
	says("Healthy.")
}
