package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
)

const lastValueCounts = "only the last value of a repeated flag counts: "

// checkFlagsOnly runs all that comes before a command's own work, and returns its warnings.
func checkFlagsOnly(t *testing.T, args ...string) (warnings string, err error) {
	t.Helper()
	var stdout, stderr strings.Builder
	root := rootCommand(&cli.App{Stdout: &stdout, Stderr: &stderr, Args: args})
	cmd, _, err := root.Find(args)
	clitest.RequireNoError(t, err)
	cmd.Args, cmd.PreRun, cmd.RunE = cobra.ArbitraryArgs, nil, func(*cobra.Command, []string) error { return nil }

	root.SetArgs(args)
	err = root.Execute()
	if stdout.Len() > 0 {
		t.Errorf("%q printed %q to stdout, want nothing", args, &stdout)
	}
	return strings.TrimSpace(strings.TrimPrefix(stderr.String(), "onced: warning: ")) + cmd.Annotations[cli.RepeatedFlagsWarning], err
}

func TestEveryRepeatedFlagAccumulatesWarnsOrIsRefused(t *testing.T) {
	t.Parallel()
	for left := rootCommand(&cli.App{}).Commands(); len(left) > 0; left = slices.Concat(left[1:], left[0].Commands()) {
		left[0].Flags().VisitAll(func(f *pflag.Flag) {
			given := "--" + f.Name + "=" + f.DefValue
			if f.Value.Type() == "string" {
				given += "s3cret"
			}
			args := append(strings.Fields(left[0].CommandPath())[1:], given, given)
			warning, err := checkFlagsOnly(t, args...)

			var ok bool
			switch {
			case slices.Contains([]string{"from", "ledger", "log", "against", "for-import"}, f.Name),
				left[0].Name() == "import" && f.Name == "namespace",
				left[0].CommandPath() == "onced gateway init" && (f.Name == "namespace" || f.Name == "probe"):
				ok = err != nil && strings.HasPrefix(err.Error(), "--"+f.Name+" can be given only once") && !strings.Contains(err.Error(), "s3cret")
			case f.Value.Type() == "stringSlice":
				ok = err == nil && warning == ""
			default:
				ok = err == nil && strings.HasPrefix(warning, lastValueCounts) && !strings.Contains(warning, "s3cret")
			}
			if !ok {
				t.Errorf("%q: got the warning %q and the error %v", args, warning, err)
			}
		})
	}
}

func TestRepeatedFlagsAreFoundInEverySpelling(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"key list -n a --namespace=b -nc -o text -ojson": lastValueCounts + "--namespace, --output",
		"-n a key ls -n b":                     lastValueCounts + "--namespace",
		"status -w --watch=false":              lastValueCounts + "--watch",
		"exec --key a -- curl --key b --key c": "",
		"ns hold a --reason --reason":          "",
		"gateway --preserve-host false":        "",
	} {
		if got, err := checkFlagsOnly(t, strings.Fields(line)...); got != want || err != nil {
			t.Errorf("onced %s: got the warning %q and the error %v, want %q", line, got, err, want)
		}
	}
}

func TestLastValueWinsButASecondInputFileIsRefused(t *testing.T) {
	t.Parallel()
	program.Run(t, nil, "", "version", "-o", "text", "-o", "json").AssertExitAndOutput(t, cli.ExitOK, `"version"`, lastValueCounts+"--output")
	program.Run(t, nil, "", "reconcile", "keys.csv", "--log", "a", "--ledger", "b", "--ledger", "c").
		AssertExitAndOutput(t, cli.ExitUsage, "--ledger can be given only once")
}

func TestGatewayLogsRepeatedFlagsInItsLogFormat(t *testing.T) {
	t.Parallel()
	node := clitest.NewFixedResponseNode(t, 200, `{"name":"default","version":1,"policy":{}}`)
	gateway := nodetest.Start(t, "gateway", "--namespace", "default", "--endpoints", node.URL, "--upstream", node.URL, "--listen", "127.0.0.1:0",
		"--admin-listen", "127.0.0.1:0", "--log-format", "json", "--methods", "POST", "--methods", "PUT")
	nodetest.Eventually(t, "the gateway has logged the warning", func() bool {
		return strings.Contains(gateway.Stderr.String(), `"level":"WARN","msg":"`+lastValueCounts+`--methods"`)
	})
	if log := gateway.Stderr.String(); strings.Count(log, lastValueCounts) != 1 {
		t.Errorf("got this log, want the warning once:\n%s", log)
	}
}
