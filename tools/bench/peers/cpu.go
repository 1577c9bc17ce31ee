package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// userHZ is the unit in /proc/PID/stat on every Linux that Go supports.
const userHZ = 100

// treeCPU returns the user and system time of the processes roots, of their living
// children, and of those that the roots have reaped. PostgreSQL has a process for each
// connection. The resolution is 10 ms.
func treeCPU(roots []int) (time.Duration, error) {
	// If a child is reaped in the meantime, it would count twice or not at all. Then
	// everything is read again.
	for range 20 {
		before, err := readStats(roots)
		if err != nil {
			return 0, err
		}
		children, err := childrenOf(roots)
		if err != nil {
			return 0, err
		}
		after, err := readStats(roots)
		if err != nil {
			return 0, err
		}
		if before.reaped == after.reaped {
			return time.Duration(after.own+after.reaped+children) * time.Second / userHZ, nil
		}
	}
	return 0, errors.New("children end all the time: their processor time cannot be told")
}

// readStats returns the sum of the times of processes that must exist.
func readStats(pids []int) (sum stat, err error) {
	for _, pid := range pids {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return sum, err
		}
		s, err := parseStat(b)
		if err != nil {
			return sum, fmt.Errorf("process %d: %w", pid, err)
		}
		sum.own += s.own
		sum.reaped += s.reaped
	}
	return sum, nil
}

// childrenOf returns the ticks of all children of roots.
func childrenOf(roots []int) (ticks int, err error) {
	all, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return 0, err
	}
	for _, file := range all {
		b, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended in the meantime
		}
		if s, err := parseStat(b); err == nil && slices.Contains(roots, s.parent) {
			ticks += s.own
		}
	}
	return ticks, nil
}

// stat has the used fields of /proc/PID/stat. Times are in ticks.
type stat struct{ pid, parent, own, reaped int }

func parseStat(b []byte) (stat, error) {
	// The second field is the program's name in parentheses, which may itself contain
	// parentheses.
	head, rest, ok := bytes.Cut(b, []byte(" ("))
	end := bytes.LastIndexByte(rest, ')')
	if !ok || end < 0 {
		return stat{}, fmt.Errorf("not a stat line: %q", b)
	}
	fields := strings.Fields(string(rest[end+1:]))
	if len(fields) < 15 {
		return stat{}, fmt.Errorf("%d fields", len(fields))
	}
	n := make([]int, 0, 6)
	for _, f := range []string{string(head), fields[1], fields[11], fields[12], fields[13], fields[14]} {
		v, err := strconv.Atoi(f)
		if err != nil {
			return stat{}, err
		}
		n = append(n, v)
	}
	return stat{pid: n[0], parent: n[1], own: n[2] + n[3], reaped: n[4] + n[5]}, nil
}
