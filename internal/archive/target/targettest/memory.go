// Package targettest has targets for tests: one in memory, with hooks for faults, and a real S3 server.
package targettest

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/internal/archive/target"
)

// Op is the point in a call at which a Hook runs.
type Op string

// Put, Get, List and Delete come before the call has an effect. Stored comes
// after a Put has stored its object: an error there is a lost response.
const (
	Put    Op = "put"
	Stored Op = "stored"
	Get    Op = "get"
	List   Op = "list"
	Delete Op = "delete"
)

// A Hook runs in each call, without a lock, and its error becomes the call's.
// For a listing, name is the prefix.
type Hook func(ctx context.Context, op Op, name string) error

// Hang is a Hook that blocks until the call's context ends.
func Hang(ctx context.Context, _ Op, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// Fail returns a Hook that fails the given operations, or all if none is given.
func Fail(err error, ops ...Op) Hook {
	return func(_ context.Context, op Op, _ string) error {
		if len(ops) == 0 || slices.Contains(ops, op) {
			return err
		}
		return nil
	}
}

// Memory is a target in memory. Its zero value is empty and ready.
// Only the methods of target.Target run the hook.
type Memory struct {
	mu      sync.Mutex
	objects map[string]storedObject
	hook    Hook
}

type storedObject struct {
	content  []byte // never changed
	modified time.Time
	cold     bool
}

var _ target.Target = (*Memory)(nil)

// SetHook replaces the hook. nil ends the fault, for calls that begin later.
func (m *Memory) SetHook(hook Hook) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

// Names returns the sorted names that begin with prefix.
func (m *Memory) Names(prefix string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	names := slices.Sorted(maps.Keys(m.objects))
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// Bytes returns a copy of an object's content, or nil if it is missing.
func (m *Memory) Bytes(name string) []byte {
	o, _ := m.findObject(name)
	return bytes.Clone(o.content)
}

// Set stores a copy of content.
func (m *Memory) Set(name string, content []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects == nil {
		m.objects = map[string]storedObject{}
	}
	m.objects[name] = storedObject{content: bytes.Clone(content), modified: time.Now()}
}

// MoveToColdStorage moves an object to cold storage.
func (m *Memory) MoveToColdStorage(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o := m.objects[name]
	o.cold = true
	m.objects[name] = o
}

// Remove removes an object.
func (m *Memory) Remove(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.objects, name)
}

// Clone returns a target with the same objects and no hook. It copies no content.
func (m *Memory) Clone() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Memory{objects: maps.Clone(m.objects)}
}

func (m *Memory) findObject(name string) (storedObject, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, found := m.objects[name]
	return o, found
}

func (m *Memory) checkNameAndRunHook(ctx context.Context, op Op, name string) error {
	if err := target.CheckName(name); err != nil && op != List {
		return err
	}
	m.mu.Lock()
	hook := m.hook
	m.mu.Unlock()
	if err := ctx.Err(); err != nil || hook == nil {
		return err
	}
	return hook(ctx, op, name)
}

func (m *Memory) String() string { return "memory" }

func (m *Memory) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := m.checkNameAndRunHook(ctx, Put, name); err != nil {
		return err
	}
	whole := make([]byte, size)
	if _, err := io.ReadFull(io.NewSectionReader(content, 0, size), whole); err != nil {
		return err
	}
	m.Set(name, whole)
	return m.checkNameAndRunHook(ctx, Stored, name)
}

func (m *Memory) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := m.checkNameAndRunHook(ctx, Get, name); err != nil {
		return nil, err
	}
	o, found := m.findObject(name)
	if !found {
		return nil, &fs.PathError{Op: "get", Path: name, Err: fs.ErrNotExist}
	}
	if o.cold {
		return nil, target.ErrCold
	}
	return io.NopCloser(bytes.NewReader(o.content)), nil
}

// List goes backwards through the names, because a caller must not rely on an order.
func (m *Memory) List(ctx context.Context, prefix string, each func(target.Object) error) error {
	if err := m.checkNameAndRunHook(ctx, List, prefix); err != nil {
		return err
	}
	for _, name := range slices.Backward(m.Names(prefix)) {
		o, found := m.findObject(name)
		if !found {
			continue
		}
		if err := each(target.Object{Name: name, Size: int64(len(o.content)), Modified: o.modified, Cold: o.cold}); err != nil {
			return err
		}
	}
	return nil
}

func (m *Memory) Delete(ctx context.Context, name string) error {
	if err := m.checkNameAndRunHook(ctx, Delete, name); err != nil {
		return err
	}
	m.Remove(name)
	return nil
}
