package hostinstall

import (
	"cmp"
	"crypto/sha256"
	"encoding/json/v2"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/onced/onced/cmd/onced/internal/systemdunit"
)

// installRecordFile is in the settings directory, so that it goes wherever the operator moves that.
const installRecordFile = ".onced-installed"

// installRecord has a digest of each setting of each file, as it was last installed. It is a stored format.
type installRecord map[string]map[string]string

// wholeFile is the only key of a file that has no settings, such as an API token.
const wholeFile = ""

// generatedNodeSettings differ between the folders that onced init and onced node add make for one node.
var generatedNodeSettings = []string{"cluster", "join", "bootstrap-token-hash"}

// splitIntoSettings returns the values in a file by their keys, so that comments and layout make no difference.
func splitIntoSettings(name, text string) map[string]string {
	text = decodeText(text)
	var table map[string]any
	switch {
	case path.Ext(name) == ".env":
		return systemdunit.ParseEnvironmentFile(text)
	case path.Ext(name) != ".toml" || toml.Unmarshal([]byte(text), &table) != nil:
		return map[string]string{wholeFile: strings.TrimSpace(text)}
	}

	settings := map[string]string{}
	add := func(prefix string, table map[string]any) {
		for key, value := range table {
			encoded, _ := json.Marshal(value, json.Deterministic(true))
			settings[prefix+key] = string(encoded)
		}
	}
	routes, _ := table["routes"].([]any)
	seen := map[string]int{}
	for _, item := range routes {
		route, _ := item.(map[string]any)
		label := fmt.Sprint("route ", cmp.Or(route["path"], any("/*")))
		if seen[label]++; seen[label] > 1 {
			label += fmt.Sprintf(" (%d)", seen[label])
		}
		settings[label] = "the route"
		delete(route, "path")
		add(label+", ", route)
	}
	delete(table, "routes")
	add("", table)

	if name == Node.settingsFileName() {
		maps.DeleteFunc(settings, func(key, _ string) bool { return slices.Contains(generatedNodeSettings, key) })
	}
	return settings
}

func digestSettings(settings map[string]string) map[string]string {
	digests := map[string]string{}
	for key, value := range settings {
		digests[key] = fmt.Sprintf("%.12x", sha256.Sum256([]byte(value)))
	}
	return digests
}

// readInstallRecord takes a damaged record for none.
func (s serviceFacts) readInstallRecord() (record installRecord) {
	if json.Unmarshal([]byte(s.installed.files[installRecordFile]), &record) != nil || record == nil {
		return installRecord{}
	}
	return record
}

// planInstallRecord follows the copies. The settings directory itself is no source: its edits are in no folder yet.
func (c serviceChange) planInstallRecord(p *plan) {
	if c.folder.path == c.name.settingsDir() {
		return
	}
	record := c.readInstallRecord()
	for name, text := range c.folder.tree.files {
		if !c.isLitter(name) {
			record[name] = digestSettings(splitIntoSettings(name, text))
		}
	}
	if text, err := json.Marshal(record, json.Deterministic(true)); err == nil && string(text) != c.installed.files[installRecordFile] {
		p.steps = append(p.steps, step{action: copyFile, service: c.serviceFacts, name: installRecordFile, content: string(text)})
	}
}

// compareWithEdits describes the edits in the settings directory that the folder would undo. Of a file that is not in
// the record, a setting that the folder lacks counts as an edit, and any other difference is doubtful.
func (c serviceChange) compareWithEdits() (undone, doubtful []string) {
	record := c.readInstallRecord()
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		text, isInstalled := c.installed.files[name]
		if !isInstalled {
			continue
		}
		present, next := splitIntoSettings(name, text), splitIntoSettings(name, c.files[name])
		last, isRecorded := record[name]
		presentSums, nextSums := digestSettings(present), digestSettings(next)

		if _, isWhole := present[wholeFile]; isWhole {
			switch {
			case maps.Equal(presentSums, nextSums), maps.Equal(presentSums, last):
			case !isRecorded:
				doubtful = append(doubtful, name)
			case path.Ext(name) == ".toml":
				undone = append(undone, name+" was edited, and is no valid TOML")
			case maps.Equal(nextSums, last): // a third token or certificate is a newer one
				undone = append(undone, name+" was replaced, and the folder has the earlier one")
			}
			continue
		}

		keys := maps.Clone(present)
		maps.Copy(keys, next)
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			difference := fmt.Sprintf("%s, %s: %s here, %s in the folder", name, key, showValue(name, present, key), showValue(name, next, key))
			switch {
			case presentSums[key] == nextSums[key], presentSums[key] == last[key]:
			case isRecorded || nextSums[key] == "":
				undone = append(undone, difference)
			default:
				doubtful = append(doubtful, difference)
			}
		}
	}
	return undone, doubtful
}

// showValue hides what may be a secret: a variable, or a URL with a password.
func showValue(file string, settings map[string]string, key string) string {
	value, has := settings[key]
	switch {
	case !has:
		return "nothing"
	case path.Ext(file) == ".env" || strings.Contains(value, "@"):
		return "a hidden value"
	}
	return value
}

func (c serviceChange) checkEdits() error {
	undone, _ := c.compareWithEdits()
	if undone == nil || c.options.DiscardEdits {
		return nil
	}
	return newRefusal("make the same edits in the folder, and in onced-cluster. To drop them instead, use --discard-edits",
		"%s lacks these edits in %s:\n    %s", c.folder.path, c.name.settingsDir(), strings.Join(undone, "\n    "))
}
