package setup

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/textfile"
)

// portableAssignmentPattern matches the lines that systemd and a shell read in the same way. The unit reads the
// file at each start, but a shell only for a restore, which is too late to learn of a difference.
var portableAssignmentPattern = regexp.MustCompile(
	`^([A-Za-z_]\w*)=(?:'([^'\pC]*)'|"([^"$\x60\\\pC]*)"|([\w\pL%+,./:=?@^*#!\[\]{}-]*))$`)

// readArchiveEnvFlag returns the text of an operator's file for the archive, as UTF-8 with Unix line ends.
// Its errors show no line of the file, because that may be a secret.
func readArchiveEnvFlag(name string) ([]byte, error) {
	text, err := textfile.Read(name)
	if err != nil {
		return nil, cli.UsageErrorf("--archive-env %q: %v", name, cli.RootCause(err))
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))

	if err := checkArchiveVariables(text); err != nil {
		return nil, cli.NewExitError(cli.ExitUsage, fmt.Sprintf("--archive-env %s: %v", name, err), "see docs/run/backups.md#set-up-the-archive")
	}
	return text, nil
}

func checkArchiveVariables(text []byte) error {
	variables, err := parsePortableAssignments(text)
	if err != nil {
		return err
	}

	if err := settings.RefuseUnknownVariables(variables); err != nil {
		return err
	}
	url := variables[settings.ArchiveVariable]
	if url == "" {
		return errors.New("it does not set ONCED_ARCHIVE, so the nodes would not archive")
	}
	if err := settings.RefuseRelativeArchive(url); err != nil {
		return err
	}

	if isS3, err := target.CheckS3URL(url, func(name string) string { return variables[name] }); err != nil {
		return err
	} else if isS3 {
		url = "" // ParseSettings would complete it with the variables of this shell
	}
	const unitDataDir = "/var/lib/onced"
	_, err = archive.ParseSettings(url, variables["ONCED_ARCHIVE_KEEP"], variables["ONCED_ARCHIVE_BASE_EVERY"], unitDataDir)
	return err
}

func parsePortableAssignments(text []byte) (map[string]string, error) {
	variables := map[string]string{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.Trim(line, " \t")
		if line == "" || line[0] == '#' && !strings.HasSuffix(line, `\`) && !strings.Contains(line, "\r") {
			continue
		}

		m := portableAssignmentPattern.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("line %d: write NAME='value' with nothing before or after it, not even export, "+
				"so that systemd and a shell read the same%s", i+1, textfile.LookalikeHint(text, i+1))
		}
		variables[m[1]] = m[2] + m[3] + m[4]
	}
	return variables, nil
}
