package settings

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/cmd/onced/internal/systemdunit"
	"github.com/onced/onced/internal/cmdline"
)

// SetBySystemdUnit are those that the systemd unit overrides.
var SetBySystemdUnit = []string{"data-dir", "backup-dir"}

// environWithSystemdDirs returns the environment for the settings of a node. If the installed systemd
// unit runs configFile, that has the unit's directories, so that a command in a shell uses the
// same ones as the service.
func environWithSystemdDirs(a *cli.App, configFile string) []string {
	if a.Getenv(EnvVariableName("data-dir")) != "" { // as in the service itself
		return a.Environ
	}
	unit := systemdunit.Environment(configFile)
	dir := unit[EnvVariableName("data-dir")]
	if dir == "" {
		return a.Environ
	}
	if !dirHasNodeData(dir) && dirHasNodeData(dataDirInConfigFile(configFile)) { // the node runs without the unit
		return a.Environ
	}
	environ := slices.Clone(a.Environ)
	for _, setting := range SetBySystemdUnit {
		name := EnvVariableName(setting)
		if unit[name] != "" && a.Getenv(name) == "" {
			environ = append(environ, name+"="+unit[name])
		}
	}
	return environ
}

// warningsOfUnreadUnitSettings warns if the unit sets a directory by a flag or in an EnvironmentFile, which
// commands do not follow. A restore would then go to a directory that the service does not use.
func warningsOfUnreadUnitSettings(a *cli.App, cmd *cobra.Command, configFile string, values map[string]string) (warnings []string) {
	isGiven := func(setting string) bool {
		return cmd.Flags().Changed(setting) || a.Getenv(EnvVariableName(setting)) != ""
	}
	if a.Getenv(EnvVariableName("data-dir")) != "" { // as in the service itself
		return nil
	}

	followed := systemdunit.Environment(configFile)
	start, unreadable := systemdunit.StartOfNode(configFile)
	for _, setting := range SetBySystemdUnit {
		name := EnvVariableName(setting)
		used := cmp.Or(start.Flag(setting), start.Variables[name])
		if used != "" && used != followed[name] && !isGiven(setting) && filepath.Clean(used) != filepath.Clean(values[setting]) {
			warnings = append(warnings, fmt.Sprintf("the unit onced.service sets %s to %s, but this command uses %s, "+
				"because it reads only the unit's Environment= lines. Give --%[1]s %[4]s", setting, used, values[setting], cmdline.Quote(used)))
		}
	}
	for _, file := range unreadable {
		if filepath.Base(file) != "archive.env" && !isGiven("data-dir") { // that file of the released unit names no directory
			warnings = append(warnings, fmt.Sprintf("the unit onced.service reads %s, which this command cannot. "+
				"If that file sets %s or %s, give them as flags", file, EnvVariableName("data-dir"), EnvVariableName("backup-dir")))
		}
	}
	return warnings
}

// dataDirInConfigFile returns the data directory that a file of settings names, or "".
func dataDirInConfigFile(configFile string) string {
	values, _, _ := Load(&cobra.Command{}, server.Settings, configFile, nil)
	return values["data-dir"]
}

func dirHasNodeData(dir string) bool {
	if dir == "" {
		return false
	}
	own, err := cluster.StandingOf(dir)
	return err != nil || own.Started
}

// NodeStartCommandLine returns the command that starts the node with the settings that cmd was given.
func NodeStartCommandLine(a *cli.App, cmd *cobra.Command, configFile string) string {
	file := cmp.Or(configFile, a.Getenv("ONCED_CONFIG"))
	dir := systemdunit.Environment(file)[EnvVariableName("data-dir")]
	values, _, _ := Load(cmd, server.Settings, file, environWithSystemdDirs(a, file))
	if dir != "" && filepath.Clean(values["data-dir"]) == filepath.Clean(dir) {
		return "systemctl start onced"
	}
	return ServerCommandLine(cmd, configFile)
}
