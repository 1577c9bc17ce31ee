package keys

import (
	"encoding/json/jsontext"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/execchild"
	"github.com/onced/onced/oncedtest"
)

func TestExecReplaysStandardOutputWholeOrFails(t *testing.T) { // not parallel: exec takes over the signals of the process
	const (
		secret = "echo eyJhbGciOiJub25lIn0.eyJzdWIiOiJqb2IifQ.c2ln"
		large  = "yes | head -n 100000"
	)
	only := []string{"--exit-code-only"}
	for name, test := range map[string]struct {
		script       string
		first, retry []string
		code         int
		stdout       string
		stderr       string
	}{
		"large":                   {large + "; exit 3", nil, nil, 125, "", "exit code 3"},
		"large only when encoded": {"head -c 60000 /dev/zero", nil, nil, 125, "", "encoded bytes"},
		"secret":                  {secret, nil, nil, 125, "", "exit code 0"},
		"large stderr":            {"echo out; " + large + " >&2", nil, nil, 0, "out\n", "standard error was too large"},
		"secret in stderr":        {"echo out; " + secret + " >&2", nil, nil, 0, "out\n", "standard error was redacted"},
		"only the exit code":      {large + "; exit 3", only, only, 3, "", "exit code 3"},
		"the flag only at first":  {"echo out", only, nil, 125, "", "--exit-code-only"},
		"the flag only later":     {secret, nil, only, 0, "", ""},
	} {
		node := httptest.NewServer(oncedtest.New(t))
		run := func(flags []string) clitest.Result {
			args := append([]string{"exec", "--endpoints", node.URL, "--no-discovery", "--key", "report-0001"}, flags...)
			return program.Run(t, nil, "", append(args, "--", "sh", "-c", test.script)...)
		}
		first, retry := run(test.first), run(test.retry)
		node.Close()

		if first.Code == ExitExecFailed || first.Stdout == "" {
			t.Errorf("%s: the first exec exits with %d and prints %d bytes, want the command's code and output", name, first.Code, len(first.Stdout))
		}
		if retry.Code != test.code || retry.Stdout != test.stdout || strings.Contains(retry.Stderr, "[REDACTED]") ||
			!strings.Contains(retry.Stderr, test.stderr) || test.stderr == "" && retry.Stderr != "" {
			t.Errorf("%s: the replay is %+v, want exit code %d, stdout %q and %q in stderr", name, retry, test.code, test.stdout, test.stderr)
		}
	}
}

func TestExecReplaysARecordWithoutOutputOnlyIfTheCommandHadNone(t *testing.T) {
	for response, want := range map[string]int{
		`{"exitCode":3,"outputOmitted":true}`:                                    125, // as every release writes it
		(&execchild.Result{ExitCode: 3, Stdout: new("out")}).JSONWithoutOutput(): 125,
		(&execchild.Result{ExitCode: 3, Stdout: new("")}).JSONWithoutOutput():    3,
	} {
		cluster := oncedtest.New(t)
		c := cluster.Client()
		res, err := c.Reserve(t.Context(), client.ReserveRequest{
			Key: "report-0001", Operation: "exec", Request: execRequestForFingerprint([]string{"true"}),
		})
		if err == nil {
			_, err = c.Commit(t.Context(), client.CommitRequest{Key: "report-0001", Token: res.Claim.Token, Response: jsontext.Value(response)})
		}
		if err != nil {
			t.Fatal(err)
		}

		node := httptest.NewServer(cluster)
		got := program.Run(t, nil, "", "exec", "--endpoints", node.URL, "--no-discovery", "--key", "report-0001", "--", "true")
		node.Close()
		if got.Code != want || !strings.Contains(got.Stderr, "exit code 3") {
			t.Errorf("the replay of %s is %+v, want exit code %d, and the recorded one in its message", response, got, want)
		}
	}
}
