package encryption

import (
	"context"
	"crypto/fips140"
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/onced/onced/internal/fsguard"
)

// Keyring has the keys of a node. It keeps every key that its file has ever had, so no
// change of the file takes a key from a running node. A nil Keyring has no keys. It is safe
// for concurrent use.
type Keyring struct {
	file      string
	guard     fsguard.Guard
	reloading sync.Mutex
	loaded    atomic.Pointer[loadedKeys]
}

// loadedKeys is replaced, and never changed.
type loadedKeys struct {
	keys   map[ID]Key
	inFile []ID
	fault  error
}

// ErrFIPSOnly means that this process may not encrypt: strict FIPS mode allows AES-GCM only
// with nonces that the module draws itself.
var ErrFIPSOnly = errors.New("responses cannot be encrypted with GODEBUG=fips140=only, " +
	"which forbids the way that onced uses AES-GCM")

// Open reads a key file.
func Open(file string) (*Keyring, error) {
	if fips140.Enforced() {
		return nil, ErrFIPSOnly
	}
	r := &Keyring{file: file}
	r.loaded.Store(&loadedKeys{keys: map[ID]Key{}})
	r.storeLoadedKeys(ReadFile(file))
	if err := r.Fault(); err != nil {
		return nil, err
	}
	return r, nil
}

// Reload reads the file again. Fault says whether that has failed, or has taken too long.
func (kr *Keyring) Reload() {
	kr.reloading.Lock()
	defer kr.reloading.Unlock()
	kr.storeLoadedKeys(fsguard.Get(context.Background(), &kr.guard, kr.file, ReadFile))
}

func (kr *Keyring) storeLoadedKeys(keys []Key, err error) {
	next := &loadedKeys{keys: maps.Clone(kr.currentKeys().keys), fault: err}
	for _, k := range keys {
		next.keys[k.id] = k
		next.inFile = append(next.inFile, k.id)
	}
	kr.loaded.Store(next)
}

var noKeys loadedKeys

func (kr *Keyring) currentKeys() *loadedKeys {
	if kr == nil {
		return &noKeys
	}
	return kr.loaded.Load()
}

// Key returns the key with an id.
func (kr *Keyring) Key(id ID) (Key, bool) {
	k, ok := kr.currentKeys().keys[id]
	return k, ok
}

// Has reports whether the node can use a key now.
func (kr *Keyring) Has(id ID) bool {
	_, ok := kr.Key(id)
	return ok
}

// InFile returns the ids of the keys that the node would have after a restart, in the order
// of the file. The caller must not change them.
func (kr *Keyring) InFile() []ID { return kr.currentKeys().inFile }

// Fault returns why the file could not be read the last time, or nil.
func (kr *Keyring) Fault() error { return kr.currentKeys().fault }
