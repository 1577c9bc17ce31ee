package serve

import (
	"encoding/json/jsontext"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/archive/target"
)

func configCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Short:   "Show, validate or reload a configuration",
		Example: "  onced config show --config onced.toml\n  onced config validate --config onced.toml",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(configShowCommand(a), configValidateCommand(a), configReloadCommand(a))
	return cmd
}

func configShowCommand(a *cli.App) *cobra.Command {
	var (
		configFile string
		out        cli.OutputFormat
	)
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Show the server's effective configuration",
		Long: `Show the configuration that onced server would use, given the same flags, environment
and file. The output is a valid file for --config.`,
		Example: "  onced config show --config onced.toml\n  ONCED_NODE_ID=n2 onced config show -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			values, err := settings.LoadNode(a, cmd, configFile)
			if err != nil {
				return err
			}
			if url := values["archive"]; url != "" {
				if _, err := target.Open(url); err != nil { // only a valid URL is known to have no secret
					return cli.StartRefusedErrorf("--archive: %v", err)
				}
			}

			var b []byte
			if out.JSON {
				b = append(b, '{')
			}
			for i, s := range server.Settings {
				if s.ForTests {
					continue
				}

				text := values[s.Name]
				if full, err := filepath.Abs(text); s.IsPathValue(text) && err == nil {
					text = full // the output may be saved in another folder
				}
				value, _ := jsontext.AppendQuote(nil, text)
				if s.IsBool {
					value = []byte(values[s.Name])
				}

				switch {
				case !out.JSON:
					b = fmt.Appendf(b, "%s = %s\n", s.Name, value)
				case i > 0:
					b = fmt.Appendf(b, ",%q:%s", s.Name, value)
				default:
					b = fmt.Appendf(b, "%q:%s", s.Name, value)
				}
			}
			if out.JSON {
				b = append(b, "}\n"...)
			}

			_, err = a.Stdout.Write(b)
			return err
		},
	}

	settings.AddFlags(cmd, server.Settings)
	settings.AddConfigFlag(cmd, &configFile)
	out.AddFlag(cmd)
	return cmd
}
