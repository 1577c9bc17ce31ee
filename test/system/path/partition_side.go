package main

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
)

// partitionSide is a set of running programs; nil is everybody. All call from 127.0.0.1, so it
// knows their connections by the sockets that they have open.
type partitionSide struct {
	programs []*program
	folders  []string // of their file descriptors

	mu    sync.Mutex
	read  time.Time
	files map[string]bool
}

func newPartitionSide(programs ...*program) *partitionSide {
	s := &partitionSide{programs: programs, files: map[string]bool{}}
	for _, p := range programs {
		s.folders = append(s.folders, fmt.Sprintf("/proc/%d/fd/", p.Pid()))
	}
	return s
}

func (s *partitionSide) serves(c connection) bool {
	return s == nil || slices.Contains(s.programs, c.to)
}

func (s *partitionSide) opened(c connection) bool {
	if s == nil {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.read.Before(c.opened) {
		s.read = time.Now()
		for _, folder := range s.folders {
			descriptors, _ := os.ReadDir(folder)
			for _, d := range descriptors {
				file, _ := os.Readlink(folder + d.Name())
				s.files[file] = true
			}
		}
	}
	return s.files[fmt.Sprintf("socket:[%d]", c.socket)]
}
