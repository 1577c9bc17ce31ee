package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/cmdline"
)

// loadServerSettings returns the settings of server from the flags of cmd, the environment and
// the file. It prints a warning for each ONCED_ variable that is unknown.
func (a *app) loadServerSettings(cmd *cobra.Command, configFile string) (map[string]string, error) {
	if configFile == "" {
		configFile = a.getenv("ONCED_CONFIG")
	}
	if err := a.loadArchiveEnv(cmd, configFile); err != nil {
		return nil, err
	}
	values, warnings, err := loadSettings(cmd, serverSettings, configFile, a.environWithSystemdDirs(configFile))
	if err == nil {
		warnings = append(warnings, a.warningsOfUnreadUnitSettings(cmd, configFile, values)...)
	}
	for _, w := range warnings {
		fmt.Fprintf(a.stderr, "warning: %s\n", w)
	}
	return values, err
}

// loadServerConfig reads the settings of a node.
func (a *app) loadServerConfig(cmd *cobra.Command, configFile string) (c server.Config, warnings []string, err error) {
	if err := a.loadArchiveEnv(cmd, configFile); err != nil {
		return c, nil, err
	}
	values, warnings, err := loadSettings(cmd, serverSettings, configFile, a.environWithSystemdDirs(configFile))
	if err != nil {
		return c, nil, err
	}
	if c, err = server.ParseConfig(values); err != nil {
		return c, nil, err
	}
	warnings = append(warnings, a.warningsOfUnreadUnitSettings(cmd, configFile, values)...)
	a.saveOverriddenSettingsAndFlags(&c, cmd, configFile)
	return c, warnings, nil
}

// saveOverriddenSettingsAndFlags records in c where its settings came from.
func (a *app) saveOverriddenSettingsAndFlags(c *server.Config, cmd *cobra.Command, configFile string) {
	configFile = cmp.Or(configFile, a.getenv("ONCED_CONFIG"))
	for _, environ := range [][]string{nil, a.environWithSystemdDirs(configFile)} {
		if values, _, err := loadSettings(&cobra.Command{}, serverSettings, configFile, environ); err == nil {
			c.Overridden = append(c.Overridden, values)
		}
	}
	c.Flags = strings.TrimPrefix(serverCommandLine(cmd, configFile), "onced server")
	if !cmd.Flag("data-dir").Changed && a.getenv(envVariableName("data-dir")) != "" { // a shell lacks a service's environment
		c.Flags += " --data-dir " + cmdline.Quote(c.DataDir)
	}
}

// serverCommandLine returns the command line that starts the node with the settings that
// cmd was given.
func serverCommandLine(cmd *cobra.Command, config string) string {
	line := "onced server"
	if config != "" {
		line += " --config " + cmdline.Quote(config)
	}
	for _, s := range serverSettings {
		if flag := cmd.Flags().Lookup(s.name); flag.Changed {
			between := " "
			if s.isBool {
				between = "="
			}
			line += " --" + s.name + between + cmdline.Quote(flag.Value.String())
		}
	}
	return line
}
