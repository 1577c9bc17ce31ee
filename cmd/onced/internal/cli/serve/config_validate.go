package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"github.com/knadh/koanf/parsers/toml/v2"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/cmd/onced/internal/systemdunit"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/textfile"
)

func configValidateCommand(a *cli.App) *cobra.Command {
	var configFile string
	cmd := &cobra.Command{
		Use:   "validate",
		Short: "Validate the configuration of a node or a gateway; exit code 0 or 78",
		Long: `Validate the configuration that onced server would use, given the same flags,
environment and file. Exit code 78 names the invalid setting. Ports and the data
directory are not checked.

If the keys of the file are those of onced gateway, validate that gateway's
configuration. Its flags work here too, and settings from a pipe need one of them.
The cluster is not asked, so a start or a reload can still refuse a namespace.

With --against, also refuse the changes that a reload refuses: those after which a
retry could run again. A missing API token, CA, certificate or secret file
is then only a warning, so that the check can run in CI. Flags and the environment
apply to both files, with a warning if they override a setting in which the files differ.`,
		Example: `  onced config validate --config onced.toml
  onced config validate --config gateway.toml --against deployed.toml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			waits := func(err error) { fmt.Fprintf(a.Stderr, "the validation waits for a file: %v\n", err) }
			summary, err := fsguard.Await(cmd.Context(), "the configuration, or a file that it names", waits, func() (string, error) {
				if file := cmp.Or(configFile, a.Getenv("ONCED_CONFIG")); isGatewayConfig(cmd, file) {
					return validateGatewayConfig(a, cmd, file)
				}
				return validateNodeConfig(a, cmd, configFile)
			})
			if errors.Is(err, context.Canceled) {
				return cli.SilentExitError(cli.ExitInterrupted)
			}
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.Stdout, "ok:", summary)
			return err
		},
	}

	settings.AddFlags(cmd, server.Settings)
	settings.AddConfigFlag(cmd, &configFile)
	cmd.Flags().String("against", "", "the gateway's file that --config replaces")
	cmdline.RefuseSecondValue(cmd, "against", "run the command once for each file")
	for _, s := range GatewaySettings() {
		if !isNodeSetting(s.Name) {
			settings.AddFlags(cmd, []server.Setting{s})
			cmd.Flag(s.Name).Hidden = true // onced gateway --help has them
		}
	}
	return cmd
}

func isNodeSetting(name string) bool {
	return slices.ContainsFunc(server.Settings, func(s server.Setting) bool { return s.Name == name })
}

// isGatewayConfig reports whether more of the flags and of the file's keys fit a gateway than a node.
// So one misplaced key is reported as that.
func isGatewayConfig(cmd *cobra.Command, configFile string) bool {
	if cmd.Flags().Changed("against") {
		return true
	}
	if systemdunit.Environment(configFile)[settings.EnvVariableName("data-dir")] != "" { // a node's unit runs this file
		return false
	}

	lead := 0
	count := func(name string) {
		if gatewayserver.IsFileKey(name) {
			lead++
		}
		if isNodeSetting(name) {
			lead--
		}
	}

	cmd.Flags().Visit(func(f *pflag.Flag) { count(f.Name) })
	if info, err := os.Stat(configFile); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		text, _ := textfile.Read(configFile)
		table, _ := toml.Parser().Unmarshal(text) // the validation reports both errors
		for key := range table {
			count(key)
		}
	}
	return lead > 0
}

// copyGivenFlags sets the flags of target that were given to cmd.
func copyGivenFlags(cmd, target *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name != "against" && target.Flags().Set(f.Name, f.Value.String()) != nil {
			err = cli.UsageErrorf("--%s is no flag of onced %s", f.Name, target.Name())
		}
	})
	return err
}

func validateNodeConfig(a *cli.App, cmd *cobra.Command, configFile string) (summary string, err error) {
	node := ServerCommand(a)
	if err := copyGivenFlags(cmd, node); err != nil {
		return "", err
	}
	values, err := settings.LoadNode(a, node, configFile)
	if err != nil {
		return "", err
	}
	c, err := server.ParseConfig(values)
	if err != nil {
		return "", err
	}

	if _, err := c.Certificates(nil); err != nil {
		return "", err
	}
	keyring, err := c.Keyring()
	if err != nil {
		return "", err
	}

	summary = fmt.Sprintf("node %s, API %s, other nodes at %s, data in %s", c.NodeID, c.HTTPAdvertise, c.PeerAdvertise, c.DataDir)
	if keyring != nil {
		summary += fmt.Sprintf("\nencryption keys: %v", keyring.InFile())
	}
	return summary, nil
}

func validateGatewayConfig(a *cli.App, cmd *cobra.Command, configFile string) (summary string, err error) {
	gateway := GatewayCommand(a)
	if err := copyGivenFlags(cmd, gateway); err != nil {
		return "", err
	}
	source, warnings, err := GatewayConfigSource(a, gateway, configFile)
	if err != nil {
		return "", GatewayExitError(err)
	}
	source.AllowMissingFiles = cmd.Flags().Changed("against")
	c, err := gatewayserver.Load(source)
	if err != nil {
		return "", GatewayExitError(err)
	}

	logger := NewLogger(a.Stderr, slog.LevelWarn, false)
	for _, w := range warnings {
		logger.Warn(w)
	}
	summary, err = c.Validate(logger)
	if old := cmd.Flag("against"); err == nil && old.Changed {
		warnings, err = c.CompareWithFile(old.Value.String())
		for _, w := range warnings {
			logger.Warn(w)
		}
	}
	return summary, GatewayExitError(err)
}
