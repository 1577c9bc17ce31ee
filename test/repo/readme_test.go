package repotest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// This file runs the README, the tutorial and some other pages. Every fenced
// block marked sh is executed as it stands, in order, line by line in one shell,
// and what it prints must equal the block marked text that follows it, or be empty
// if there is none. Only ports are changed, on the way in and back on the way out.
// A block marked python is run as a program, with the client of this checkout.

const (
	readme   = "README.md"
	tutorial = "docs/tutorial.md"
)

var updatePages = flag.Bool("update", false, "write what the commands of README.md and docs/tutorial.md print into their output blocks")

const (
	runCommand   = "go run ./cmd/onced dev"
	testCommand  = "go test ./..."
	chaosCommand = "SEED=1 scripts/chaos.sh kills"
	// The other pages use a program that was built first.
	buildCommand = "go build -o bin/ ./cmd/onced"
	devCommand   = "bin/onced dev"
	// devLastLine is printed when all nodes are ready.
	devLastLine = "Ctrl-C stops the cluster."
	// scriptStart ends the first terminal before it runs: the tutorial says so
	// above it, because both use the same ports.
	scriptStart = "scripts/cluster.sh start"

	blockTimeout = 2 * time.Minute
	endTimeout   = 20 * time.Second
)

// A pageServer keeps a terminal to itself, beside the dev cluster.
type pageServer struct {
	commandPrefix string
	testFlags     string // its default addresses, which the test must move
	readyURL      string
}

var pageServers = []pageServer{
	{"go run ./examples/middleware ", "", "http://127.0.0.1:4790/placed"},
	{
		"go run ./cmd/onced gateway ",
		" --listen 127.0.0.1:4780 --admin-listen 127.0.0.1:4781 --endpoints http://127.0.0.1:4747 --drain-delay 0s",
		"http://127.0.0.1:4781/readyz",
	},
}

// The README's first commands are those that a new user types.
func TestREADMECommandsPrintWhatItShows(t *testing.T) {
	blocks := manual.Read(t, readme).Blocks()
	if len(blocks) < 2 || blocks[0].Text != runCommand+"\n" || blocks[1].Text != testCommand+"\n" || blocks[1].End > 24 {
		t.Errorf("the first screen of %s does not have %q and %q", readme, runCommand, testCommand)
	}
	checkPageCommandOutput(t, readme)
}

func TestREADMEHasAtMost1200Words(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(readme)
	if words := len(strings.Fields(string(text))); err != nil || words > 1200 {
		t.Errorf("%s has %d words (error %v), want at most 1200", readme, words, err)
	}
}

func TestTutorialCommandsPrintWhatItShows(t *testing.T) {
	if !strings.Contains(readProse(t, tutorial), buildCommand) {
		t.Errorf("%s does not say how to build the program", tutorial)
	}
	checkPageCommandOutput(t, tutorial)
}

// buildProgramOnce builds the program once for all pages.
var buildProgramOnce = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("bash", "-c", buildCommand).CombinedOutput()
})

// checkPageCommandOutput runs all commands of a page, and compares their output.
func checkPageCommandOutput(t *testing.T, page string) {
	runBlocksAndCompareOutput(t, page, manual.Read(t, page).Blocks())
}

// runBlocksAndCompareOutput runs the commands among some blocks of a page, and compares their output.
func runBlocksAndCompareOutput(t *testing.T, page string, blocks []manual.Block) {
	for _, tool := range []string{"go", "bash", "curl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Fatalf("the commands of %s need %s: %v", page, tool, err)
		}
	}
	if out, err := buildProgramOnce(); err != nil {
		t.Fatalf("%s failed: %v\n%s", buildCommand, err, out)
	}

	defer killGroupsOnSignal()()
	r := &pageRunner{t: t, page: page, ids: newOutputMasker(), docIDs: newOutputMasker()}
	t.Cleanup(r.stopClusterAndShell)

	for i := 0; i < len(blocks); i++ {
		block := blocks[i]
		if block.Info == "python" {
			block.Text = commandThatRunsPython(block.Text)
		} else if block.Info != "sh" {
			t.Errorf("%s:%d: a block marked %q is neither a command (sh) nor the output (text) of the one above it", page, block.Line, block.Info)
			continue
		}
		var output *manual.Block
		if i+1 < len(blocks) && blocks[i+1].Info == "text" {
			i++
			output = &blocks[i]
		}
		r.runBlockAndCompareOutput(block, output)
		if t.Failed() && !*updatePages {
			return // what follows builds on it
		}
	}

	r.stopClusterAndShell()
	if *updatePages {
		r.rewriteOutputBlocks()
	}
}

// commandThatRunsPython returns a shell command that runs a program against the page's cluster.
func commandThatRunsPython(program string) string {
	return "ONCED_ENDPOINTS=http://127.0.0.1:4747 PYTHONPATH=clients/python python3 -B - <<'PROGRAM'\n" + program + "PROGRAM\n"
}

// pageRunner runs the commands of a page, as its reader would.
type pageRunner struct {
	t           *testing.T
	page        string
	basePort    int              // the port that stands for 4747
	devTerminal *terminalProcess // runs the dev cluster
	servers     []*terminalProcess
	shell       *bashShell
	ids         *outputMasker // of what was printed
	docIDs      *outputMasker // of what the page shows
	updates     []outputUpdate
	closed      bool
}

type outputUpdate struct {
	command, output manual.Block
	text            string
}

// runBlockAndCompareOutput executes a block and compares what it prints.
func (r *pageRunner) runBlockAndCompareOutput(block manual.Block, output *manual.Block) {
	r.t.Helper()
	command := strings.TrimSuffix(block.Text, "\n")
	if command == testCommand || command == chaosCommand {
		return // .ci/run runs it
	}
	for _, server := range pageServers {
		if strings.HasPrefix(command, server.commandPrefix) {
			r.startServer(server, command)
			return
		}
	}

	want := ""
	if output != nil {
		want = output.Text
	}

	var got string
	if command == devCommand || command == runCommand {
		got = r.startDevCluster(command)
		if output == nil {
			return // the tutorial shows it
		}
	} else {
		if r.shell == nil {
			r.shell = startShell(r.t, r.basePort)
		}
		if strings.Contains(block.Text, scriptStart) {
			r.devTerminal.pressCtrlCAndAwaitExit(r.t)
		}
		got = r.shell.run(fmt.Sprintf("%s:%d", r.page, block.Line), toTestPorts(block.Text, r.basePort))
	}

	got = maskCheckoutPath(r.t, toPagePorts(got, r.basePort))
	if output != nil {
		r.updates = append(r.updates, outputUpdate{block, *output, got})
	}
	if d := firstDifference(r.docIDs.mask(want), r.ids.mask(got)); d != "" {
		r.t.Errorf("%s:%d: %s\nprinted:\n%s", r.page, block.Line, d, got)
	}
}

// maskCheckoutPath replaces the path of this checkout by the one that the pages show.
func maskCheckoutPath(t *testing.T, printed string) string {
	t.Helper()
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(printed, here+"/bin/", "/home/you/onced/bin/")
}

// startDevCluster runs the dev cluster in a terminal of its own, on a free block of
// ports, and gives what it prints when it is ready.
func (r *pageRunner) startDevCluster(command string) string {
	r.t.Helper()
	for range 5 {
		r.basePort = findFreeBasePort(r.t)
		r.devTerminal = startInTerminal(r.t, command+" --port "+strconv.Itoa(r.basePort))
		if out, ok := r.devTerminal.readUntilLine(devLastLine, blockTimeout); ok {
			return out
		}
		r.devTerminal.pressCtrlCAndAwaitExit(nil)
		if !strings.Contains(r.devTerminal.stderrText(), "cannot be listened on") {
			break // try again only if another process took a port first
		}
	}
	r.t.Fatalf("%s did not get to print %q:\n%s", command, devLastLine, r.devTerminal.stderrText())
	return ""
}

// startServer runs a command in a terminal of its own, and waits until it is ready.
func (r *pageRunner) startServer(server pageServer, command string) {
	r.t.Helper()
	terminal := startInTerminal(r.t, toTestPorts(command+server.testFlags, r.basePort))
	r.servers = append(r.servers, terminal)

	readyURL := toTestPorts(server.readyURL, r.basePort)
	nodetest.Eventually(r.t, command+" is ready", func() bool {
		select {
		case <-terminal.ended:
			r.t.Fatalf("%s has ended:\n%s", command, terminal.stderrText())
		default:
		}
		return exec.Command("curl", "-sf", readyURL).Run() == nil
	})
}

func (r *pageRunner) stopClusterAndShell() {
	if r.closed {
		return
	}
	r.closed = true
	for _, server := range slices.Backward(r.servers) {
		server.pressCtrlCAndAwaitExit(r.t)
	}
	if r.devTerminal != nil {
		r.devTerminal.pressCtrlCAndAwaitExit(r.t)
	}
	if r.shell != nil {
		r.shell.closeAndStopCluster()
	}
}

// rewriteOutputBlocks puts what was printed into the page.
func (r *pageRunner) rewriteOutputBlocks() {
	b, err := os.ReadFile(r.page)
	if err != nil {
		r.t.Fatal(err)
	}
	lines := strings.Split(string(b), "\n")
	for i := len(r.updates) - 1; i >= 0; i-- {
		u := r.updates[i]
		rest := append([]string{strings.TrimSuffix(u.text, "\n")}, lines[u.output.End-1:]...)
		lines = append(lines[:u.output.Line:u.output.Line], rest...)
	}
	if err := os.WriteFile(r.page, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

// Each bold figure about speed stands on the page that its line links to. Those of the table stand among the benchmarks.
func TestREADMESpeedFiguresMatchTheLinkedPages(t *testing.T) {
	t.Parallel()
	boldFigure := regexp.MustCompile(`\*\*([\d,.]+)\*\*`)
	rows := 0
	for line := range strings.SplitSeq(manual.Read(t, readme).Section("Speed").Prose(), "\n") {
		figures := boldFigure.FindAllStringSubmatch(line, -1)
		if strings.HasPrefix(line, "| ") && !strings.HasSuffix(line, "| compared with etcd |") {
			rows++
			if len(figures) != 2 {
				t.Errorf("this row has %d bold figures, want one result and one ratio: %s", len(figures), line)
			}
		}

		source := "docs/reference/benchmarks.md"
		if link := markdownLink.FindStringSubmatch(line); link != nil {
			source, _, _ = strings.Cut(link[1], "#")
		}
		for _, figure := range figures {
			if !regexp.MustCompile(`[ *]` + regexp.QuoteMeta(figure[1]) + `[ *]`).MatchString(readProse(t, source)) {
				t.Errorf("%s does not have the README's %s", source, figure[1])
			}
		}
	}
	if rows < 4 {
		t.Errorf("the README has %d rows of figures, want at least 4", rows)
	}
}

func TestREADMEComparisonMatchesTheMeasuredTable(t *testing.T) {
	t.Parallel()
	const page = "test/system/path/README.md"
	rangesAndVersions := regexp.MustCompile(` \(\d+–\d+\)| \d+\.\d+\.\d+`)
	measured := rangesAndVersions.ReplaceAllString(readProse(t, page), "")
	measured = regexp.MustCompile(`(\| takes no id \|[^|]*\|) \d+ \|`).ReplaceAllString(measured, "$1") // without the orders
	measuredLabels := strings.NewReplacer("2-second lock", "lock", "permanent key", "claim")
	thousandsSeparator := regexp.MustCompile(`(\d),(\d)`)

	rows := regexp.MustCompile(`(?m)^\| (?:onced|Valkey|etcd)\b.*$`).FindAllString(readProse(t, readme), -1)
	if want := strings.Count(measured, "| takes no id |"); len(rows) != want || want == 0 {
		t.Fatalf("the README compares %d systems, and %s compares %d", len(rows), page, want)
	}
	for _, row := range rows {
		row = thousandsSeparator.ReplaceAllString(measuredLabels.Replace(row), "$1$2")
		if !strings.Contains(measured, "| takes no id "+row) {
			t.Errorf("%s does not have the README's row %s", page, row)
		}
	}
}

func TestAPIPageCommandsPrintWhatItShows(t *testing.T) {
	checkPageCommandOutput(t, "docs/reference/api.md")
}

func TestImportPageCommandsPrintWhatItShows(t *testing.T) {
	const file = "docs/keys/import.md"
	page := manual.Read(t, file)
	afterRestore := page.Section("A held namespace").Blocks() // test/system/tx has the database for these
	runBlocksAndCompareOutput(t, file, slices.DeleteFunc(page.Blocks(), func(b manual.Block) bool { return slices.Contains(afterRestore, b) }))
}
