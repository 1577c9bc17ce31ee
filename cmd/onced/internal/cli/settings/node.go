package settings

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/cmdline"
)

// LoadNode returns the settings of server from the flags of cmd, the environment and
// the file. It prints a warning for each ONCED_ variable that is unknown.
func LoadNode(a *cli.App, cmd *cobra.Command, configFile string) (map[string]string, error) {
	if configFile == "" {
		configFile = a.Getenv("ONCED_CONFIG")
	}
	if err := LoadArchiveEnv(a, cmd, configFile); err != nil {
		return nil, err
	}
	values, warnings, err := Load(cmd, server.Settings, configFile, environWithSystemdDirs(a, configFile))
	if err == nil {
		warnings = append(warnings, warningsOfUnreadUnitSettings(a, cmd, configFile, values)...)
	}
	for _, w := range warnings {
		fmt.Fprintf(a.Stderr, "warning: %s\n", w)
	}
	return values, err
}

// LoadNodeConfig reads the settings of a node.
func LoadNodeConfig(a *cli.App, cmd *cobra.Command, configFile string) (c server.Config, warnings []string, err error) {
	if err := LoadArchiveEnv(a, cmd, configFile); err != nil {
		return c, nil, err
	}
	values, warnings, err := Load(cmd, server.Settings, configFile, environWithSystemdDirs(a, configFile))
	if err != nil {
		return c, nil, err
	}
	if c, err = server.ParseConfig(values); err != nil {
		return c, nil, err
	}
	warnings = append(warnings, warningsOfUnreadUnitSettings(a, cmd, configFile, values)...)
	SaveOverriddenAndFlags(a, &c, cmd, configFile)
	return c, warnings, nil
}

// SaveOverriddenAndFlags records in c where its settings came from.
func SaveOverriddenAndFlags(a *cli.App, c *server.Config, cmd *cobra.Command, configFile string) {
	configFile = cmp.Or(configFile, a.Getenv("ONCED_CONFIG"))
	for _, environ := range [][]string{nil, environWithSystemdDirs(a, configFile)} {
		if values, _, err := Load(&cobra.Command{}, server.Settings, configFile, environ); err == nil {
			c.Overridden = append(c.Overridden, values)
		}
	}
	c.Flags = strings.TrimPrefix(ServerCommandLine(cmd, configFile), "onced server")
	if !cmd.Flag("data-dir").Changed && a.Getenv(EnvVariableName("data-dir")) != "" { // a shell lacks a service's environment
		c.Flags += " --data-dir " + cmdline.Quote(c.DataDir)
	}
}

// ServerCommandLine returns the command line that starts the node with the settings that
// cmd was given.
func ServerCommandLine(cmd *cobra.Command, config string) string {
	line := "onced server"
	if config != "" {
		line += " --config " + cmdline.Quote(config)
	}
	for _, s := range server.Settings {
		if flag := cmd.Flags().Lookup(s.Name); flag.Changed {
			between := " "
			if s.IsBool {
				between = "="
			}
			line += " --" + s.Name + between + cmdline.Quote(flag.Value.String())
		}
	}
	return line
}
