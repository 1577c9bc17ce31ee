package hostinstall

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// ownFiles are those that onced or its manual put into a folder, also if no setting names them.
var ownFiles = map[Service][]string{
	Node: {
		"onced.toml", "archive.env", keyFile, sealedKeyFile,
		"tls/ca.crt", "tls/node.crt", "tls/node.key", "tls/tls.crt", "tls/tls.key",
	},
	Gateway: {"gateway.toml", "gateway.token", "ca.crt", "probe.headers"},
}

// editorCopyPattern matches the name of an editor's copy or lock. One of its groups is the name of the original.
var editorCopyPattern = regexp.MustCompile(
	`^(?:(.+?)(?:\.~\d+)?~|\.(.+)\.(?:sw[a-p]|un~|onced-new)|#(.+)#|\.[#_](.+)|(.+)(?:\.bak|\.old|\.orig|\.save(?:\.\d+)?|-e))$`)

// isKnownFile reports whether a file of a folder is one of ours, or named by a setting.
func (s serviceFacts) isKnownFile(name string) bool {
	return slices.Contains(ownFiles[s.name], name) || s.settings != nil && slices.Contains(s.settings.Files, name)
}

// isLitter reports whether a file of a folder is deleted with it, but not copied.
func (s serviceFacts) isLitter(name string) bool {
	dir, base := path.Split(name)
	if s.isKnownFile(name) {
		return false
	}
	if slices.Contains([]string{installRecordFile, ".DS_Store", "Thumbs.db"}, base) {
		return true
	}
	m := editorCopyPattern.FindStringSubmatch(base)
	if m == nil {
		return false
	}
	original := strings.Join(m[1:], "")
	return s.isKnownFile(dir+original) || s.isKnownFile(dir+strings.TrimSuffix(strings.TrimPrefix(original, "."), ".un"))
}

// listUnknownEntries returns what a folder has beside the files of this service. Of a directory with such a file, it
// returns only the file.
func (s serviceFacts) listUnknownEntries(t fileTree) (unknown []string) {
	names := slices.Concat(slices.Collect(maps.Keys(t.files)), slices.Collect(maps.Keys(t.others)))
	for _, name := range names {
		if !s.isKnownFile(name) && !s.isLitter(name) {
			unknown = append(unknown, name)
		}
	}
	for _, dir := range t.dirs {
		if dir != "." && !slices.ContainsFunc(slices.Concat(names, ownFiles[s.name]), func(name string) bool { return isAtOrBelow(name, dir) }) {
			unknown = append(unknown, dir+"/")
		}
	}
	slices.Sort(unknown)
	return unknown
}

// checkUnknownFiles refuses the directory of a program that only keeps the settings beside its own files.
func (c serviceChange) checkUnknownFiles() error {
	if c.folder == nil || c.folder.keepBecause != "" {
		return nil
	}
	unknown := c.listUnknownEntries(c.folder.tree)
	if unknown == nil {
		return nil
	}
	if len(unknown) > 10 {
		unknown = append(unknown[:10], "and more")
	}
	return newRefusal("copy "+c.name.settingsFileName()+" and the files that it names into a folder of their own, and install that",
		"%s would be deleted, but has files that no setting names: %s", c.folder.path, strings.Join(unknown, ", "))
}

// hasOnlyKnownFiles reports whether the operator may be told to delete the folder.
func (h hostFacts) hasOnlyKnownFiles() bool {
	return slices.ContainsFunc(h.services, func(s serviceFacts) bool {
		return h.folderOf(s.name) != nil && s.listUnknownEntries(h.folder.tree) == nil
	})
}
