package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/oldrelease"
)

// The programs that read the old data and write the new.
const (
	readerProgram = "e7d9c7e"
	writerProgram = "946f7a5"
)

type migration struct {
	programs string // the folder of readerProgram and writerProgram
	lost     []string
	out      io.Writer
}

// run checks and converts copies first, so a refusal changes nothing. Then it takes
// three steps, each in all directories before the next: set the old files aside, write
// the new ones, and open the directory to the server. So old and new nodes never run
// together, and a directory on which a new node may have run is never written again.
func (m migration) run(paths []string) error {
	var dirs []directory
	for _, path := range paths {
		d := directory(filepath.Clean(path))
		if _, err := os.Stat(d.path(identityFile)); err != nil {
			return fmt.Errorf("%s is not the data directory of a node: %w", d, err)
		}
		if slices.ContainsFunc(dirs, d.same) {
			return fmt.Errorf("%s is named twice", d)
		}
		unlock, err := storage.Lock(string(d))
		if err != nil {
			return fmt.Errorf("%w: all nodes must be stopped", err)
		}
		defer unlock()
		dirs = append(dirs, d)
	}

	var err error
	if i := slices.IndexFunc(dirs, directory.migrated); i >= 0 {
		err = checkRepeat(dirs[i], dirs)
	} else {
		err = m.rewrite(dirs)
	}
	if err != nil {
		return err
	}

	for _, d := range dirs {
		if err := d.unblock(); err != nil {
			return err
		}
		m.printf("%s: ready", d)
	}

	m.printf("Upgrade all gateways and Go middlewares, then start the new version on each directory.\n"+
		"Once it works, remove %s from each.", oldDir)
	for _, id := range m.lost {
		m.printf("To bring %s back with an empty directory: onced node add %[1]s=HOST", id)
	}
	return nil
}

// checkRepeat returns nil if dirs are of the same run as done, which got to its last
// step.
func checkRepeat(done directory, dirs []directory) error {
	unfinished := slices.ContainsFunc(dirs, directory.blocked)
	for _, d := range dirs {
		switch {
		case d.receipt().State != done.receipt().State:
			return fmt.Errorf("%s is already migrated, and %s was not part of that run: "+
				"its node must join with an empty directory (onced node add)", done, d)
		case !unfinished && d.usedSinceMigration():
			return fmt.Errorf("%s is already migrated, and a node has run on it since: nothing was changed", d)
		}
	}
	return nil
}

func (m migration) rewrite(dirs []directory) error {
	work, err := os.MkdirTemp("", "onced-migrate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	state, err := m.convert(dirs, work)
	if err != nil {
		return err
	}

	for _, d := range dirs {
		if err := d.setOldDataAside(m.printf); err != nil {
			return err
		}
	}

	for _, d := range dirs {
		err := d.installNewData(state, func(draft string) error {
			_, err := m.runProgram(writerProgram, "seed", state, draft,
				d.path(oldDir, identityFile), filepath.Join(draft, nextIdentityFile))
			if err == nil {
				m.printf("%s: wrote the new data, and read it back", d)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w; mend that, and repeat this command", d, err)
		}
	}
	return nil
}

// convert returns a file in work that has the cluster's state in the new format.
func (m migration) convert(dirs []directory, work string) (string, error) {
	var disks []disk
	for i, d := range dirs {
		read, err := m.describe(d, filepath.Join(work, strconv.Itoa(i)))
		if err != nil {
			return "", err
		}
		disks = append(disks, read)
	}
	best, err := chooseNewestDisk(disks, m.lost)
	if err != nil {
		return "", err
	}

	for _, node := range best.Members { // a lock says nothing about the original of a copy
		if conn, err := net.DialTimeout("tcp", node.Address, 2*time.Second); err == nil {
			conn.Close()
			return "", fmt.Errorf("%s still answers at %s: stop all nodes, and only then copy their directories",
				node.ID, node.Address)
		}
	}

	m.printf("%s has the newest data: term %d, index %d",
		best.NodeID, best.lastPosition().Term, best.lastPosition().Index)
	old, converted := filepath.Join(work, "old"), filepath.Join(work, "new")
	lastIndex := strconv.FormatUint(best.lastPosition().Index, 10)
	if _, err := m.runProgram(readerProgram, "export", best.copy, lastIndex, old); err != nil {
		return "", fmt.Errorf("%s: %w", best.dir, err)
	}
	summary, err := m.runProgram(writerProgram, append([]string{"convert", old, converted}, m.lost...)...)
	if err != nil {
		return "", err
	}
	m.printf("%s", summary)
	return converted, nil
}

// describe reads a copy of d, because opening old data may repair it.
func (m migration) describe(d directory, copy string) (disk, error) {
	const advice = "If it is damaged, leave it out and add --lost with its node's id"
	read := disk{dir: d, copy: copy}
	if err := d.copyOld(copy); err != nil {
		return read, err
	}
	if !oldrelease.HasOldData(copy) {
		return read, fmt.Errorf("%s has no data of release e7d9c7e; later releases need no migration. %s", d, advice)
	}
	out, err := m.runProgram(readerProgram, "describe", copy)
	if err != nil {
		return read, fmt.Errorf("%s cannot be read. %s. The old version says: %s",
			d, advice, strings.ReplaceAll(err.Error(), copy, string(d)))
	}
	err = json.Unmarshal(out, &read)
	return read, err
}

func (m migration) runProgram(program string, args ...string) ([]byte, error) {
	out, err := exec.Command(filepath.Join(m.programs, program), args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		err = errors.New(string(bytes.TrimSpace(exit.Stderr)))
	}
	return out, err
}

func (m migration) printf(format string, args ...any) { fmt.Fprintf(m.out, format+"\n", args...) }
