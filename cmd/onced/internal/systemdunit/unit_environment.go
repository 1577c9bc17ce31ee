// Package systemdunit reads the environment variables that a node's installed systemd unit sets
// (deploy/systemd/onced.service), so that other commands use the same directories as the node.
// It also reports the start of a gateway to systemd.
package systemdunit

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// wordPattern matches a word of a unit's setting, which may have quoted parts.
var wordPattern = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|[^\s"'])+`)

// Environment returns the variables that the unit and its drop-ins set, if the unit runs the
// settings in configFile. Otherwise it returns nil. For /etc/onced/onced.toml, it reads
// /etc/systemd/system/onced.service.
func Environment(configFile string) map[string]string {
	config, err := filepath.Abs(configFile)
	if err != nil || configFile == "" {
		return nil
	}
	unit := filepath.Join(filepath.Dir(config), "../systemd/system/onced.service")
	dropIns, _ := filepath.Glob(unit + ".d/*.conf")
	var text strings.Builder
	for _, file := range slices.Concat([]string{unit}, dropIns) {
		content, _ := os.ReadFile(file)
		text.Write(content)
		text.WriteString("\n")
	}
	if !slices.Contains(wordsOfUnitDirective(text.String(), "ExecStart"), config) {
		return nil
	}
	variables := map[string]string{}
	for _, assignment := range wordsOfUnitDirective(text.String(), "Environment") {
		name, value, _ := strings.Cut(assignment, "=")
		variables[name] = strings.ReplaceAll(value, "%S", "/var/lib")
	}
	return variables
}

// wordsOfUnitDirective returns the words of all lines of a setting. An empty assignment drops the earlier ones.
func wordsOfUnitDirective(unit, setting string) (all []string) {
	unquote := strings.NewReplacer(`"`, "", "'", "")
	for line := range strings.Lines(strings.ReplaceAll(unit, "\\\n", " ")) {
		name, value, _ := strings.Cut(line, "=")
		if strings.TrimSpace(name) != setting {
			continue
		}
		if strings.TrimSpace(value) == "" {
			all = nil
		}
		for _, w := range wordPattern.FindAllString(value, -1) {
			all = append(all, unquote.Replace(w))
		}
	}
	return all
}
