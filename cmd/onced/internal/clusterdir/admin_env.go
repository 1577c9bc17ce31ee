package clusterdir

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"

	"github.com/onced/onced/internal/fsowner"
)

// AdminEnv is the path of a cluster's admin/env.sh. Once the cluster is founded, the file names its lineage.
type AdminEnv string

// lineageLine matches each line of env.sh that sets or unsets the lineage.
var lineageLine = regexp.MustCompile(`(?m)^(?:unset ONCED_LINEAGE\b|(?:export )?ONCED_LINEAGE=["']?(\w*)["']?)[ \t]*(?:#.*)?$`)

// FindAdminEnv returns the env.sh that lies beside a CA certificate and names it, or "" if there is none.
func FindAdminEnv(caFile string) AdminEnv {
	if caFile == "" {
		return ""
	}
	file, _ := filepath.EvalSymlinks(filepath.Join(filepath.Dir(caFile), "env.sh"))
	if text, _ := os.ReadFile(file); !bytes.Contains(text, []byte("ONCED_CA_FILE=")) {
		return ""
	}
	return AdminEnv(file)
}

// Lineage returns the lineage that the file sets, or "".
func (e AdminEnv) Lineage() (lineage string) {
	text, _ := os.ReadFile(string(e))
	for _, line := range lineageLine.FindAllSubmatch(text, -1) {
		lineage = string(line[1])
	}
	return lineage
}

// SetLineage makes the file set that lineage, and keeps its other lines.
func (e AdminEnv) SetLineage(lineage string) error {
	text, err := os.ReadFile(string(e))
	if err != nil {
		return err
	}
	line := []byte("export ONCED_LINEAGE=" + lineage)
	if lineageLine.Match(text) {
		text = lineageLine.ReplaceAllLiteral(text, line)
	} else {
		text = append(append(append(bytes.TrimRight(text, "\n"), '\n'), line...), '\n')
	}
	return fsowner.ReplaceFile(string(e), text, fsowner.ReplaceOptions{Sync: fsowner.SyncFileOnly})
}
