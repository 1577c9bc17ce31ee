// Package systemdunit reads the environment variables and flags that a node's installed systemd unit sets
// (deploy/systemd/onced.service), so that other commands use the same directories as the node.
// It also reports the start of a gateway to systemd.
package systemdunit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/internal/textfile"
)

// wordPattern matches a word of a unit's setting, which may have quoted parts.
var wordPattern = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|[^\s"'])+`)

// Environment returns the variables that the unit and its drop-ins set with Environment=, if the unit runs the
// settings in configFile. Otherwise it returns nil.
func Environment(configFile string) map[string]string {
	text := textOfUnitThatRuns(configFile)
	if text == "" {
		return nil
	}
	variables := map[string]string{}
	for _, assignment := range wordsOfUnitDirective(text, "Environment") {
		name, value, _ := strings.Cut(assignment, "=")
		variables[name] = strings.ReplaceAll(value, "%S", "/var/lib")
	}
	return variables
}

// StartOfNode returns the command and the variables of the unit that runs configFile, or a zero Start.
// It skips each EnvironmentFile that exists but cannot be read, and returns their paths.
func StartOfNode(configFile string) (start Start, unreadable []string) {
	start, _ = resolveStartOfText("onced.service", textOfUnitThatRuns(configFile), func(path string) ([]byte, error) {
		content, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			unreadable = append(unreadable, path)
		}
		return content, nil
	})
	return start, unreadable
}

// Flag returns the last value of a flag in the command, or "".
func (s Start) Flag(name string) (value string) {
	for i, word := range s.Command {
		if after, joined := strings.CutPrefix(word, "--"+name+"="); joined {
			value = after
		} else if word == "--"+name && i+1 < len(s.Command) {
			value = s.Command[i+1]
		}
	}
	return value
}

// textOfUnitThatRuns returns the unit with its drop-ins, or "" if it does not run configFile. For
// /etc/onced/onced.toml, it reads /etc/systemd/system/onced.service.
func textOfUnitThatRuns(configFile string) string {
	config, err := filepath.Abs(configFile)
	if err != nil || configFile == "" {
		return ""
	}
	unit := filepath.Join(filepath.Dir(config), "../systemd/system/onced.service")
	dropIns, _ := filepath.Glob(unit + ".d/*.conf")
	var text strings.Builder
	for _, file := range slices.Concat([]string{unit}, dropIns) {
		content, _ := textfile.Read(file)
		text.Write(content)
		text.WriteString("\n")
	}

	command := wordsOfUnitDirective(text.String(), "ExecStart")
	if !slices.Contains(command, config) && !slices.Contains(command, "--config="+config) {
		return ""
	}
	return text.String()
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
