package main

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Every client command against a cluster of three. Each script has a cluster of its
// own, because status and the lists show all namespaces.
func TestClusterScripts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir: "testdata/cluster",
		Setup: func(env *testscript.Env) error {
			t := env.T().(testing.TB)
			env.Values["test"] = t
			endpoints, _ := program.StartDevCluster(t, "--port", strconv.Itoa(clitest.FreePortBlock(t, 3)))
			env.Setenv("ONCED_ENDPOINTS", strings.Join(endpoints, ","))
			for i, e := range endpoints {
				env.Setenv("N"+strconv.Itoa(i+1), e)
			}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"bench":  scriptRunBench,
			"member": scriptSetEnvFromJSON,
			"page":   scriptSaveDocPageCommands,
			"retry":  scriptRetry,
			"until":  scriptRunUntilOutput,
		},
	})
}

// member VAR NAME...: the member of the JSON on the last stdout, into a
// variable; a name goes one level deeper, or into a list.
func scriptSetEnvFromJSON(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: member VAR NAME...")
	}
	v := jsontext.Value(ts.ReadFile("stdout"))
	for _, name := range args[1:] {
		if i, err := strconv.Atoi(name); err == nil {
			var list []jsontext.Value
			ts.Check(json.Unmarshal(v, &list))
			if i >= len(list) {
				ts.Fatalf("no element %d in %s", i, v)
			}
			v = list[i]
			continue
		}
		var object map[string]jsontext.Value
		ts.Check(json.Unmarshal(v, &object))
		if v = object[name]; v == nil {
			ts.Fatalf("no member %s in %s", name, ts.ReadFile("stdout"))
		}
	}
	value := string(v)
	if v.Kind() == '"' {
		ts.Check(json.Unmarshal(v, &value))
	}
	ts.Setenv(args[0], value)
}

// page FILE HEADING [PAGE]: the commands below a heading of docs/repair/alerts.md, or of
// another page, into a file.
func scriptSaveDocPageCommands(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 || len(args) > 3 {
		ts.Fatalf("usage: page FILE HEADING [PAGE]")
	}
	file := alertsPagePath
	if len(args) == 3 {
		file = filepath.Join("../..", args[2])
	}
	section := manual.Read(ts.Value("test").(testing.TB), file).Section(args[1])
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(strings.Join(section.ShellBlocks(), "")), 0o600))
}

// bench [-until=TEXT] ARG...: exec onced bench ARG..., and again with a longer --for while a busy
// machine has let it finish no call, or has cost the cluster its leader. With -until, the run is
// also too short while stdout lacks TEXT. That is for figures that only some of its calls cause.
func scriptRunBench(ts *testscript.TestScript, neg bool, args []string) {
	until, hasUntil := strings.CutPrefix(args[0], "-until=")
	if hasUntil {
		args = args[1:]
	}
	at := slices.Index(args, "--for") + 1
	first, err := time.ParseDuration(args[at])
	ts.Check(err)

	for length := range nodetest.GrowingTimeouts(first) {
		args[at] = length.String()
		err = ts.Exec("onced", append([]string{"bench"}, args...)...)
		out := ts.ReadFile("stdout")
		lostLeader := strings.Contains(out+ts.ReadFile("stderr"), "idempotency_unavailable")
		if !lostLeader && !benchFinishedNoCall(out) && (!hasUntil || strings.Contains(out, until)) {
			break
		}
	}
	if (err != nil) != neg {
		ts.Fatalf("onced bench: error = %v, want a failure: %t", err, neg)
	}
}

// benchFinishedNoCall reports whether a run has neither an operation nor an error of a call that it sent.
func benchFinishedNoCall(stdout string) bool {
	noOperations := regexp.MustCompile(`(?m)"operations":0,|^operations +0\b`).MatchString(stdout)
	errorKinds := strings.Count(stdout, "\nerror ") - strings.Count(stdout, " not_sent ")
	return noOperations && errorKinds == 0
}

// retry COMMAND...: exec, until it succeeds; with !, until it fails for another reason than
// a missing leader. On a busy machine the nodes may be electing.
func scriptRetry(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) == 0 {
		ts.Fatalf("usage: retry COMMAND...")
	}
	patience, cancel := nodetest.WithElasticTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for ; ; time.Sleep(20 * time.Millisecond) { // between two polls
		err := ts.Exec(args[0], args[1:]...)
		if err != nil && (!neg || strings.Contains(ts.ReadFile("stderr"), "no leader")) && patience.Err() == nil {
			continue
		}
		if (err != nil) != neg {
			ts.Fatalf("%s: error = %v, want a failure: %t", args[0], err, neg)
		}
		return
	}
}

// until TEXT COMMAND...: runs onced COMMAND again and again until it prints
// TEXT, on stdout or stderr.
func scriptRunUntilOutput(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until TEXT COMMAND...")
	}
	self, err := exec.LookPath("onced")
	if path := ts.Getenv("PATH"); err != nil {
		self = strings.Split(path, ":")[0] + "/onced"
	}
	patience, cancel := nodetest.WithElasticTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for {
		cmd := exec.Command(self, args[1:]...)
		cmd.Env = []string{"ONCED_ENDPOINTS=" + ts.Getenv("ONCED_ENDPOINTS")}
		out, _ := cmd.CombinedOutput()
		if strings.Contains(string(out), args[0]) {
			return
		}
		if patience.Err() != nil {
			ts.Fatalf("onced %s did not print %q within 20 s, last: %s", strings.Join(args[1:], " "), args[0], out)
		}
		time.Sleep(20 * time.Millisecond) // between two polls
	}
}

func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/script"})
}
