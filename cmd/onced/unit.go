package main

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/systemdunit"
)

// unitSettings are those that the systemd unit overrides.
var unitSettings = []string{"data-dir", "backup-dir"}

// nodeEnviron returns the environment for the settings of a node. If the installed systemd
// unit runs configFile, that has the unit's directories, so that a command in a shell uses the
// same ones as the service.
func (a *app) nodeEnviron(configFile string) []string {
	if a.getenv(envName("data-dir")) != "" { // as in the service itself
		return a.environ
	}
	unit := systemdunit.Environment(configFile)
	dir := unit[envName("data-dir")]
	if dir == "" {
		return a.environ
	}
	if !hasData(dir) && hasData(dataDirOf(configFile)) { // the node runs without the unit
		return a.environ
	}
	environ := slices.Clone(a.environ)
	for _, setting := range unitSettings {
		name := envName(setting)
		if unit[name] != "" && a.getenv(name) == "" {
			environ = append(environ, name+"="+unit[name])
		}
	}
	return environ
}

// dataDirOf returns the data directory that a file of settings names, or "".
func dataDirOf(configFile string) string {
	values, _, _ := loadSettings(&cobra.Command{}, serverSettings, configFile, nil)
	return values["data-dir"]
}

func hasData(dir string) bool {
	if dir == "" {
		return false
	}
	own, err := cluster.StandingOf(dir)
	return err != nil || own.Started
}

// startCommand returns the command that starts the node with the settings that cmd was given.
func (a *app) startCommand(cmd *cobra.Command, configFile string) string {
	file := cmp.Or(configFile, a.getenv("ONCED_CONFIG"))
	dir := systemdunit.Environment(file)[envName("data-dir")]
	values, _, _ := loadSettings(cmd, serverSettings, file, a.nodeEnviron(file))
	if dir != "" && filepath.Clean(values["data-dir"]) == filepath.Clean(dir) {
		return "systemctl start onced"
	}
	return serverCommand(cmd, configFile)
}
