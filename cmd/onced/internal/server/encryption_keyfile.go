package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/onced/onced/internal/encryption"
)

const reloadKeysEvery = 500 * time.Millisecond

// parseEncryptionKeyFileSetting checks the setting encryption-key-file. A key that is copied together with the
// data protects nothing.
func (c *Config) parseEncryptionKeyFileSetting(file string) error {
	c.keyFile = file
	for _, d := range []struct{ flag, dir string }{{"--data-dir", c.DataDir}, {"--backup-dir", c.backups.Dir}} {
		if file != "" && d.dir != "" && isInsideDir(file, d.dir) {
			return configErrorf("--encryption-key-file %s is in %s %s, so whoever gets the data would get its keys: "+
				"move the file to another disk", file, d.flag, d.dir)
		}
	}
	return nil
}

func isInsideDir(file, dir string) bool {
	file, _ = filepath.Abs(file)
	dir, _ = filepath.Abs(dir)
	path, err := filepath.Rel(dir, file)
	return err == nil && filepath.IsLocal(path)
}

// Keyring reads the key file. It returns nil if there is none.
func (c *Config) Keyring() (*encryption.Keyring, error) {
	if c.keyFile == "" {
		return nil, nil
	}
	ring, err := encryption.Open(c.keyFile)
	if errors.Is(err, encryption.ErrFIPSOnly) {
		return nil, &ConfigError{Message: "--encryption-key-file: " + err.Error(), Hint: "start the node with GODEBUG=fips140=on"}
	}
	if err != nil {
		return nil, &ConfigError{
			Message: "--encryption-key-file: " + err.Error(),
			Hint:    "copy the file from another node; if the cluster has no key yet, make one with: onced encryption keygen",
		}
	}
	return ring, nil
}

// pollEncryptionKeyFile reads the key file again and again, and logs each change, until ctx ends.
func pollEncryptionKeyFile(ctx context.Context, ring *encryption.Keyring, logger *slog.Logger) {
	tick := time.NewTicker(reloadKeysEvery)
	defer tick.Stop()
	for logged := ""; ; ring.Reload() {
		ids, fault := fmt.Sprint(ring.InFile()), ring.Fault()
		state := fmt.Sprint(ids, fault)
		switch {
		case state == logged:
		case fault != nil:
			logger.Error("the encryption key file cannot be used; the node keeps the keys that it has", "error", fault)
		default:
			logger.Info("the encryption key file was read", "key_ids", ids)
		}
		logged = state
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
