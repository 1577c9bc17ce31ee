package systemdunit

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/internal/textfile"
)

// dropInDirs are the usual ones of systemd.unit(5). Of two drop-ins with one name, that in the later directory counts.
var dropInDirs = []string{"/usr/lib/systemd/system", "/usr/local/lib/systemd/system", "/run/systemd/system", "/etc/systemd/system"}

// Start is how systemd starts a service.
type Start struct {
	Command        []string
	Variables      map[string]string
	UserAndGroups  []string // all that the unit and its drop-ins name
	HasCredentials bool     // it gets files in /run/credentials, which other processes may not see
	SealedFiles    []string // those credentials that systemd decrypts, as NAME:PATH
	NamedFiles     []string // the sources of its credentials and variables, and the paths in its variables
	HasPrivateTmp  bool
}

// ResolveStart returns how systemd would start a service, if text were its unit. It applies the installed
// drop-ins, and reads each EnvironmentFile at the path that locate returns for it.
func ResolveStart(unit, text string, locate func(path string) string) (Start, error) {
	dropIns := map[string]string{}
	for _, dir := range dropInDirs {
		files, _ := filepath.Glob(filepath.Join(dir, unit+".d/*.conf"))
		for _, file := range files {
			dropIns[filepath.Base(file)] = file
		}
	}
	for _, name := range slices.Sorted(maps.Keys(dropIns)) {
		content, err := textfile.Read(dropIns[name])
		if err != nil {
			return Start{}, err
		}
		text += "\n" + string(content)
	}
	return resolveStartOfText(unit, text, func(path string) ([]byte, error) { return os.ReadFile(locate(path)) })
}

var commentLinePattern = regexp.MustCompile(`(?m)^[ \t]*[#;].*\n?`)

func resolveStartOfText(unit, text string, readFile func(path string) ([]byte, error)) (Start, error) {
	text = commentLinePattern.ReplaceAllString(strings.ReplaceAll(text, "\r\n", "\n"), "")
	text = strings.NewReplacer("%%", "%", "%S", "/var/lib", "%E", "/etc", "%t", "/run", "%d", "/run/credentials/"+unit,
		"%n", unit, "%N", strings.TrimSuffix(unit, ".service")).Replace(text)

	variables := map[string]string{}
	for _, assignment := range wordsOfUnitDirective(text, "Environment") {
		name, value, _ := strings.Cut(assignment, "=")
		variables[name] = value
	}
	for _, file := range wordsOfUnitDirective(text, "EnvironmentFile") {
		path, optional := strings.CutPrefix(file, "-")
		content, err := readFile(path)
		if err != nil && !(optional && errors.Is(err, fs.ErrNotExist)) {
			return Start{}, err
		}
		maps.Copy(variables, ParseEnvironmentFile(string(content)))
	}

	var command []string
	for _, word := range wordsOfUnitDirective(text, "ExecStart") {
		if name, isVariable := strings.CutPrefix(word, "$"); isVariable && !strings.HasPrefix(name, "{") {
			command = append(command, strings.Fields(variables[name])...)
		} else {
			command = append(command, os.Expand(word, func(name string) string { return variables[name] }))
		}
	}

	words := func(settings ...string) (all []string) {
		for _, setting := range settings {
			all = append(all, wordsOfUnitDirective(text, setting)...)
		}
		return all
	}
	credentials := words("LoadCredential", "LoadCredentialEncrypted", "SetCredential", "SetCredentialEncrypted", "ImportCredential")
	named := slices.Sorted(maps.Values(variables))
	for _, word := range slices.Concat(credentials, words("EnvironmentFile")) {
		named = append(named, strings.TrimPrefix(word[strings.Index(word, ":")+1:], "-"))
	}
	named = slices.DeleteFunc(named, func(name string) bool { return !filepath.IsAbs(name) })
	privateTmp := append([]string{"no"}, words("PrivateTmp")...)
	return Start{
		Command: command, Variables: variables, UserAndGroups: words("User", "Group", "SupplementaryGroups"),
		HasCredentials: credentials != nil, SealedFiles: words("LoadCredentialEncrypted"), NamedFiles: named,
		HasPrivateTmp: !slices.Contains([]string{"no", "false", "off", "0"}, privateTmp[len(privateTmp)-1]),
	}, nil
}

var assignmentPattern = regexp.MustCompile(`(?m)(?:^|\r)[ \t]*(\w+)[ \t]*=[ \t]*(?:'([^']*)'|"((?:[^"\\]|\\.)*)"|([^\r\n]*))`)

// ParseEnvironmentFile reads assignments as systemd.exec(5) describes them, but keeps backslashes.
func ParseEnvironmentFile(text string) map[string]string {
	variables := map[string]string{}
	for _, m := range assignmentPattern.FindAllStringSubmatch(text, -1) {
		variables[m[1]] = m[2] + m[3] + strings.TrimSpace(m[4])
	}
	return variables
}
