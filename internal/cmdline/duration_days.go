package cmdline

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/onced/onced/idem"
)

// AcceptDays lets every duration flag of cmd and its subcommands take days, as in 7d.
func AcceptDays(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = durationFlagWithDays{f.Value}
		if f.DefValue == "0s" {
			f.DefValue = "0" // the help shows no default then
		}
	})
	for _, sub := range cmd.Commands() {
		AcceptDays(sub)
	}
}

type durationFlagWithDays struct{ pflag.Value }

func (f durationFlagWithDays) Set(s string) error {
	d, err := idem.DurationOf(s)
	if err != nil {
		return err
	}
	return f.Value.Set(d.String())
}
