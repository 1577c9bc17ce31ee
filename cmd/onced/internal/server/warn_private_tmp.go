package server

import (
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/prometheus/procfs"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive/target"
)

// warnOfPrivateTmp warns if the node stores something in the /tmp or /var/tmp that PrivateTmp gives to a
// systemd unit. A refusal would stop a cluster that works. It follows links, so it hangs if a share does.
func (i *Instance) warnOfPrivateTmp(c *Config, logger *slog.Logger) {
	mounts, _ := procfs.GetMounts() // only Linux has them, and systemd
	for _, w := range c.privateTmpWarnings(mounts) {
		logger.Warn(w.Detail, "remedy", w.Remedy)
		i.node.SetWarnings("private tmp", w)
	}
}

// privateTmpWarnings returns one warning that names all such settings, or none.
func (c *Config) privateTmpWarnings(mounts []*procfs.MountInfo) []idem.Warning {
	archiveDir := ""
	if c.archive != nil {
		archiveDir, _ = target.Directory(c.archive.Target)
	}

	var private []string
	for _, s := range []struct{ flag, path string }{
		{"--data-dir", c.DataDir}, {"--backup-dir", c.backups.Dir}, {"--witness-file", c.witnessFile}, {"--archive", archiveDir},
	} {
		if s.path != "" && isInPrivateTmp(resolveExistingLinks(s.path), mounts) {
			private = append(private, s.flag+" "+s.path)
		}
	}
	if len(private) == 0 {
		return nil
	}

	return []idem.Warning{{
		Kind: "private_tmp", Summary: "files are lost at the next stop",
		Detail: strings.Join(private, ", ") + ": that is in the unit's private copy of /tmp or /var/tmp, " +
			"which a restore does not see, and systemd deletes when the node stops",
		Remedy: "save a backup with onced backup save; then name a directory outside /tmp and /var/tmp",
	}}
}

// isInPrivateTmp takes the mounts in the kernel's order, in which one covers those before it.
func isInPrivateTmp(path string, mounts []*procfs.MountInfo) (private bool) {
	for _, m := range mounts {
		isTmp := isInsideDir(m.MountPoint, "/tmp") || isInsideDir(m.MountPoint, "/var/tmp")
		if isTmp && isInsideDir(path, m.MountPoint) {
			private = strings.Contains(m.Root, "/systemd-private-")
		}
	}
	return private
}

// resolveExistingLinks is filepath.EvalSymlinks for a path whose end may not exist yet.
func resolveExistingLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolveExistingLinks(parent), filepath.Base(path))
	}
	return path
}
