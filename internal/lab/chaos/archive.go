package chaos

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/locals3"
)

// These are so short that a run of a minute sees bases come and go.
const (
	archiveBaseEvery = 4 * time.Second
	archiveKeep      = 12 * time.Second
)

const (
	archivePrefix      = "chaos"
	restoreTimeout     = 2 * time.Minute
	statusPollInterval = 100 * time.Millisecond // between two polls of the archive's status
)

// ArchiveReport has the results of a run with an archive.
type ArchiveReport struct {
	Restores  int `json:"restores"`  // each had the state hash that the nodes had at its index
	Removed   int `json:"removed"`   // objects that the nodes deleted by age
	Forgotten int `json:"forgotten"` // filled orders that the restored cluster did not know
	Retried   int `json:"retried"`   // orders that were placed again in the restored cluster
}

func (a *ArchiveReport) String() string {
	return fmt.Sprintf("restores=%d removed_objects=%d forgotten_fills=%d retried_orders=%d",
		a.Restores, a.Removed, a.Forgotten, a.Retried)
}

// s3Archive is the archive of a run: a real S3 server, which the nodes reach through a proxy.
type s3Archive struct {
	server  *locals3.Server
	proxy   *s3Proxy
	traces  stateHashTraces
	outages int
}

// startArchive must be called before the nodes start.
func (r *runner) startArchive(ctx context.Context) error {
	dir := filepath.Join(r.Dir, "s3")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	server, err := locals3.Start(ctx, r.Weed, dir)
	if err != nil {
		return err
	}
	r.closers = append(r.closers, func() error { server.Process.Kill(); return nil })
	proxy, err := newS3Proxy(server.Endpoint, r.Seed)
	if err != nil {
		return err
	}
	r.closers = append(r.closers, proxy.Close)
	r.env.nodes.archive = &s3Archive{server: server, proxy: proxy}
	r.report.Archive = &ArchiveReport{}
	return nil
}

// nodeFlagsAndEnv returns the flags and the environment with which a node archives.
func (a *s3Archive) nodeFlagsAndEnv(n *Node) (flags, env []string) {
	proxied := locals3.Server{Endpoint: a.proxy.endpoint}
	flags = []string{"--archive", proxied.URL(archivePrefix), "--archive-keep", archiveKeep.String()}
	env = append(proxied.Env(), "ONCED_ARCHIVE_BASE_EVERY="+archiveBaseEvery.String(), "CHAOS_HASH_FILE="+hashTracePath(n))
	return flags, env
}

// ownStatusWithArchive returns what a node that archives says about itself.
func (ns *Nodes) ownStatusWithArchive(ctx context.Context, n *Node) (idem.NodeStatus, error) {
	s, err := ns.status(ctx, n)
	if err != nil {
		return idem.NodeStatus{}, err
	}
	i := slices.IndexFunc(s.Nodes, func(x idem.NodeStatus) bool { return x.ID == n.ID })
	if i < 0 || s.Nodes[i].Archive == nil {
		return idem.NodeStatus{}, fmt.Errorf("the status of %s has no archive", n.ID)
	}
	return s.Nodes[i], nil
}

// awaitArchived waits until each node has archived what it has applied by now, and reports no error.
func (ns *Nodes) awaitArchived(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, memberChangeTimeout)
	defer cancel()

	for _, n := range ns.All {
		if n.releaseBinary != "" {
			continue
		}

		var wanted uint64
		var last idem.ArchiveStatus
		err := poll(ctx, func() (bool, error) {
			s, err := ns.ownStatusWithArchive(ctx, n)
			if err != nil {
				return false, sleepCtx(ctx, statusPollInterval)
			}
			if last = *s.Archive; wanted == 0 {
				wanted = s.AppliedIndex
			}
			if last.Index >= wanted && last.Error == "" {
				return true, nil
			}
			return false, sleepCtx(ctx, statusPollInterval)
		})
		if err != nil {
			return fmt.Errorf("%s has not archived index %d after %v: %+v", n.ID, wanted, memberChangeTimeout, last)
		}
	}
	return nil
}

// awaitRestorableIndex returns the highest index that a restore would reach, by the nodes' status. It
// waits until that is the index of a traced hash.
func (ns *Nodes) awaitRestorableIndex(ctx context.Context) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	err = poll(ctx, func() (bool, error) {
		for _, n := range ns.All {
			if s, err := ns.ownStatusWithArchive(ctx, n); err == nil {
				index = max(index, s.Archive.Index)
			}
		}
		if err := ns.archive.traces.read(ns.allWithSpare()); err != nil {
			return false, err
		}
		if ns.archive.traces.hashes[index] != "" {
			return true, nil
		}
		return false, sleepCtx(ctx, statusPollInterval)
	})
	if err != nil {
		return 0, fmt.Errorf("the nodes' status promises a restore up to index %d, and none has applied that: %w", index, err)
	}
	return index, nil
}

// restoreOutput is the output of onced backup restore.
type restoreOutput struct {
	Index     uint64    `json:"index"`
	Time      time.Time `json:"time"`
	StateHash string    `json:"stateHash"`
	BaseIndex uint64    `json:"baseIndex"`
	Segments  int       `json:"segments"`

	UnknownAfter time.Time `json:"unknownAfter"` // the operator must find out what ran from then on
}

// restoreAndCheckStateHash runs onced backup restore for a node. The state must have the hash that the nodes had
// at its index, and the index must be at least promised.
func (r *runner) restoreAndCheckStateHash(
	ctx context.Context, n *Node, dataDir string, promised uint64, flags ...string,
) (got restoreOutput, err error) {
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()

	a := r.env.nodes.archive
	cmd := exec.CommandContext(ctx, r.Binary, "backup", "restore", a.server.URL(archivePrefix), "-o", "json",
		"--data-dir", dataDir, "--node-id", n.ID, "--peer-advertise", n.advertise)
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(os.Environ(), a.server.Env()...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &got)
	}
	if err != nil {
		return got, fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args[1:], " "), err, strings.TrimSpace(stderr.String()))
	}

	if err := a.traces.read(r.env.nodes.allWithSpare()); err != nil {
		return got, err
	}
	if err := a.traces.checkRestore(got, promised); err != nil {
		return got, err
	}
	r.report.Archive.Restores++
	return got, nil
}

// rehearseRestore rehearses a restore up to where the nodes say that it would reach, while they run.
func (r *runner) rehearseRestore(ctx context.Context) error {
	nodes := r.env.nodes
	if nodes.archive == nil {
		return nil
	}
	// Objects are kept for seconds, so a node could remove the base that the restore is reading.
	nodes.archive.proxy.deleting.Lock()
	defer nodes.archive.proxy.deleting.Unlock()
	promised, err := nodes.awaitRestorableIndex(ctx)
	if err != nil {
		return err
	}
	_, err = r.restoreAndCheckStateHash(ctx, nodes.All[0], filepath.Join(r.Dir, "drill"), promised,
		"--dry-run", "--ignore-running", "--until", fmt.Sprint(promised))
	return err
}

// stateHashTraces has the state hash after each entry, as the nodes wrote it down when they applied the
// entry. It does not pass through the archive.
type stateHashTraces struct {
	hashes  map[uint64]string
	offsets map[string]int64 // by file: how much was read
}

func hashTracePath(n *Node) string { return strings.TrimSuffix(n.Log, ".log") + ".hashes" }

// read takes the lines that are new since the last call.
func (t *stateHashTraces) read(nodes []*Node) error {
	if t.hashes == nil {
		t.hashes, t.offsets = map[uint64]string{}, map[string]int64{}
	}
	for _, n := range nodes {
		if err := t.readFile(hashTracePath(n)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (t *stateHashTraces) readFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(t.offsets[path], io.SeekStart); err != nil {
		return err
	}

	lines := bufio.NewReader(f)
	for {
		line, err := lines.ReadString('\n')
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		t.offsets[path] += int64(len(line))

		var index uint64
		var hash string
		if _, err := fmt.Sscan(line, &index, &hash); err != nil || len(hash) != 16 {
			continue // a kill has cut this line short
		}
		if other := t.hashes[index]; other != "" && other != hash {
			return fmt.Errorf("diverged: %s has the state %s at index %d, and another node had %s", path, hash, index, other)
		}
		t.hashes[index] = hash
	}
}

// checkRestore compares a restored state with the trace.
func (t *stateHashTraces) checkRestore(got restoreOutput, promised uint64) error {
	switch had := t.hashes[got.Index]; {
	case got.Index < promised:
		return fmt.Errorf("a restore ends at index %d, and the status had promised %d", got.Index, promised)
	case had == "":
		return fmt.Errorf("a restore ends at index %d, which no node has applied", got.Index)
	case had != got.StateHash:
		return fmt.Errorf("the restored state at index %d is %s, and the nodes had %s", got.Index, got.StateHash, had)
	}
	return nil
}
