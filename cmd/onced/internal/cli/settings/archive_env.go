package settings

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/cmd/onced/internal/systemdunit"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/textfile"
)

const ArchiveVariable = "ONCED_ARCHIVE"

var (
	// s3VariablePattern matches the variables that the S3 client reads from the process.
	s3VariablePattern = regexp.MustCompile(`^(AWS_.*|SSL_CERT_.*|(?i:.*_PROXY))$`)
	// archiveEnvLinePattern matches a line that systemd does not skip as an error.
	archiveEnvLinePattern = regexp.MustCompile(`^\s*($|[#;]|\w+\s*=)`)
)

func ArchiveEnvBeside(configFile string) string {
	return filepath.Join(filepath.Dir(configFile), clusterdir.ArchiveFile)
}

// LoadArchiveEnv adds the variables of the archive.env beside a node's settings to the environment, as the
// systemd unit does. If a flag or a variable names another archive, or none, the file does not apply.
func LoadArchiveEnv(a *cli.App, cmd *cobra.Command, configFile string) error {
	if configFile == "" {
		return nil
	}
	file := ArchiveEnvBeside(configFile)
	variables, err := ReadArchiveEnv(file)

	given := a.Getenv(ArchiveVariable)
	isGiven := given != ""
	if cmd.Flags().Changed("archive") {
		given, isGiven = cmd.Flag("archive").Value.String(), true
	}
	switch {
	case isGiven && (err != nil || given != variables[ArchiveVariable]): // the unit reads the file as root
		return nil
	case err != nil:
		return cli.NewExitError(cli.ExitRefused, fmt.Sprintf("%s: %v", file, err), `correct the file, or let this user read it. To do without the archive, add --archive ""`)
	}

	// The credentials of an operator's shell must not mix with the archive's.
	if !isGiven && variables["AWS_ACCESS_KEY_ID"] != "" {
		_ = os.Unsetenv("AWS_SESSION_TOKEN")
	}
	for name, value := range variables {
		switch {
		case strings.HasPrefix(name, envPrefix) && a.Getenv(name) == "":
			others := slices.DeleteFunc(slices.Clone(a.Environ), func(assignment string) bool { return assignment == name+"=" })
			a.Environ = append(others, name+"="+value)
		case s3VariablePattern.MatchString(name) && (!isGiven || os.Getenv(name) == ""):
			if err := os.Setenv(name, value); err != nil {
				return cli.StartRefusedErrorf("%s: %s: %v", file, name, err)
			}
		}
	}
	return nil
}

// ReadArchiveEnv reads a file as systemd does. A missing file has no variables. Its errors show no line, because
// that may be a secret.
func ReadArchiveEnv(file string) (map[string]string, error) {
	text, err := textfile.Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, cli.RootCause(err)
	}

	for i, line := range strings.Split(string(text), "\n") {
		if !archiveEnvLinePattern.MatchString(line) {
			return nil, fmt.Errorf("line %d: write NAME='value', without export", i+1)
		}
	}
	variables := systemdunit.ParseEnvironmentFile(string(text))
	return variables, RefuseRelativeArchive(variables[ArchiveVariable])
}

func RefuseRelativeArchive(url string) error {
	if target.IsPath(url) && !filepath.IsAbs(url) {
		return errors.New(ArchiveVariable + " is a relative directory, which each process would look for in another place: begin it with / or s3://")
	}
	return nil
}

// RefuseUnknownVariables is for a file. The environment of a process gets only warnings, because orchestrators add to it.
func RefuseUnknownVariables(variables map[string]string) error {
	var settings, known []string
	for _, s := range server.Settings {
		settings, known = append(settings, s.Name), append(known, EnvVariableName(s.Name))
	}
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if !strings.HasPrefix(strings.ToUpper(name), envPrefix) || slices.Contains(known, name) || slices.Contains(clientEnvVariables, name) {
			continue
		}
		advice := ""
		if near := cli.SuggestSpelling(name[len(envPrefix):], settings); near != "" {
			advice = "did you mean " + EnvVariableName(near) + "?"
		}
		return fmt.Errorf("%s is no setting of a node: %s", name, cmp.Or(advice, "delete its line"))
	}
	return nil
}
