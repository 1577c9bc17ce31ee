package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/rogpeppe/go-internal/testscript"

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
			endpoints, _ := startDevCluster(t, "--port", strconv.Itoa(freePortBlock(t, 3)))
			env.Setenv("ONCED_ENDPOINTS", strings.Join(endpoints, ","))
			for i, e := range endpoints {
				env.Setenv("N"+strconv.Itoa(i+1), e)
			}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"bench":  scriptRunBench,
			"member": scriptSetEnvFromJSON,
			"page":   scriptSavePageCommands,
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
func scriptSavePageCommands(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 || len(args) > 3 {
		ts.Fatalf("usage: page FILE HEADING [PAGE]")
	}
	file := alertsPagePath
	if len(args) == 3 {
		file = filepath.Join("../..", args[2])
	}
	section := manual.Read(ts.Value("test").(testing.TB), file).Section(args[1])
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(strings.Join(section.Commands(), "")), 0o600))
}

// bench ARG...: exec onced bench ARG..., and again with a longer --for while a busy
// machine has let it finish no call, or has cost the cluster its leader.
func scriptRunBench(ts *testscript.TestScript, neg bool, args []string) {
	idle := regexp.MustCompile(`(?m)"(operations|keys)":0,|^(operations|storm) +0\b`)
	at := slices.Index(args, "--for") + 1
	length, err := time.ParseDuration(args[at])
	ts.Check(err)
	for ; ; length *= 4 {
		args[at] = length.String()
		err = ts.Exec("onced", append([]string{"bench"}, args...)...)
		out := ts.ReadFile("stdout")
		starved := strings.Contains(out+ts.ReadFile("stderr"), "idempotency_unavailable") || idle.MatchString(out) && !strings.Contains(out, "\nerror ")
		if !starved || length > 5*time.Second {
			break
		}
	}
	if (err != nil) != neg {
		ts.Fatalf("onced bench: error = %v, want a failure: %t", err, neg)
	}
}

// retry COMMAND...: exec, until it succeeds; with !, until it fails for another reason than
// a missing leader. On a busy machine the nodes may be electing.
func scriptRetry(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) == 0 {
		ts.Fatalf("usage: retry COMMAND...")
	}
	patience, cancel := nodetest.Patient(context.Background(), 20*time.Second)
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
	patience, cancel := nodetest.Patient(context.Background(), 20*time.Second)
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

// Every command has a help text with an example of itself, and takes no
// argument that it does not know.
func TestEveryCommandHasAnExample(t *testing.T) {
	t.Parallel()
	root := (&app{}).rootCommand()
	seen := 0
	var walk func(path []string)
	walk = func(path []string) {
		cmd, _, err := root.Find(path)
		if err != nil {
			t.Fatal(err)
		}
		if len(path) > 0 && !cmd.Hidden {
			seen++
			if !strings.Contains(cmd.Example, "onced "+path[0]) && !strings.Contains(cmd.Example, `"onced", "`+path[0]) {
				t.Errorf("example of %s = %q, want one that uses the command", strings.Join(path, " "), cmd.Example)
			}
			if cmd.Short == "" || strings.HasSuffix(cmd.Short, ".") {
				t.Errorf("short help of %s = %q, want a text without a final full stop",
					strings.Join(path, " "), cmd.Short)
			}
			got := runCommand(t, nil, "", append(path, "--no-such-flag")...)
			if got.code != exitUsage || !strings.Contains(got.stderr, "--help") {
				t.Errorf("%s --no-such-flag: %+v, want exit code 2 and a hint at --help", strings.Join(path, " "), got)
			}
		}

		for _, c := range cmd.Commands() {
			walk(append(append([]string(nil), path...), c.Name()))
		}
	}

	walk(nil)
	if want := 25; seen < want {
		t.Errorf("found %d commands, want at least %d", seen, want)
	}
}

// -o json with every client command that fails: the problem is on stdout, as it
// was sent, and says the same for each.
func TestProblemsAreJSON(t *testing.T) {
	t.Parallel()
	body := strings.NewReplacer("503", "409", "idempotency_unavailable", "idempotency_stale_token").Replace(unavailableBody)
	node := newFakeNode(t, 409, body)

	for _, args := range [][]string{
		{"reserve", "order-0001"},
		{"commit", "order-0001", "--token", "1"},
		{"fail", "order-0001", "--token", "1", "--error-code", "x"},
		{"release", "order-0001", "--token", "1"},
		{"extend", "order-0001", "--token", "1"},
		{"doubt", "order-0001", "--token", "1", "--reason", "r"},
		{"cancel", "order-0001", "--reason", "r"},
		{"resolve", "order-0001", "--token", "1", "--verdict", "failed", "--reason", "r", "--actor", "a"},
		{"key", "get", "order-0001"},
		{"key", "ls"},
		{"ns", "ls"},
		{"ns", "get", "x"},
		{"ns", "set", "x"},
		{"ns", "rm", "x"},
		{"audit"},
		{"sweep"},
		{"node", "ls"},
		{"node", "add", "n4=10.0.0.4"},
		{"node", "remove", "n3"},
		{"node", "drain", "n3"},
		{"leader", "show"},
		{"leader", "move", "n3"},
		{"token", "ls"},
		{"token", "add", "x", "--role", "read", "-n", "a"},
		{"token", "rotate", "x"},
		{"token", "rm", "x"},
	} {
		got := runCommand(t, nil, "", append(args, "-o", "json", "--endpoints", node.URL)...)
		if got.code != exitConflict || got.stdout != body+"\n" || !strings.Contains(got.stderr, "idempotency_stale_token") {
			t.Errorf("%v as JSON after a 409: %+v, want exit code 5, the problem on stdout and its code on stderr",
				args, got)
		}
	}
}

// Every client command has the exit code of a cluster that is not there, and
// tells how to go on.
func TestNoClusterIsExit3(t *testing.T) {
	t.Parallel()
	node := newFakeNode(t, 503, unavailableBody)
	for _, args := range [][]string{
		{"fail", "order-0001", "--token", "1", "--error-code", "x"},
		{"extend", "order-0001", "--token", "1"},
		{"doubt", "order-0001", "--token", "1", "--reason", "r"},
		{"cancel", "order-0001", "--reason", "r"},
		{"resolve", "order-0001", "--token", "1", "--verdict", "failed", "--reason", "r", "--actor", "a"},
		{"sweep"},
	} {
		got := runCommand(t, nil, "", append(args, "--endpoints", node.URL)...)
		if got.code != exitUnavailable || !strings.Contains(got.stderr, "retry the same command") {
			t.Errorf("%v without a leader: %+v, want exit code 3 and the advice to retry", args, got)
		}
	}
	for _, args := range [][]string{{"key", "ls"}, {"ns", "ls"}, {"audit"}, {"check", "ready"}, {"check", "live"}} {
		if got := runCommand(t, nil, "", append(args, "--endpoints", node.URL)...); got.code != exitUnavailable {
			t.Errorf("%v without a leader: %+v, want exit code 3", args, got)
		}
	}
}

// ns set changes only the version that it read.
func TestNsSetSendsWhatItRead(t *testing.T) {
	t.Parallel()
	node := newFakeNode(t, 200, `{"name":"x","version":7,"createdAt":"","updatedAt":"","policy":{}}`)
	var matches []string
	inner := node.Config.Handler
	node.Config.Handler = recordIfMatch(inner, &matches)
	if got := runCommand(t, nil, "", "ns", "set", "x", "--ttl", "1h", "--redact", "false", "--max-records", "0", "--endpoints", node.URL); got.code != exitOK {
		t.Fatalf("ns set: %+v, want exit code 0", got)
	}
	if want := []string{"GET ", `PUT "7"`}; fmt.Sprint(matches) != fmt.Sprint(want) {
		t.Errorf("sent %q, want %q", matches, want)
	}
	if want := `{"ttl":"1h","redact":false,"maxRecords":0}`; node.bodies[1] != want {
		t.Errorf("sent %s, want %s", node.bodies[1], want)
	}
}
