package fsm_test

import (
	"fmt"
	"hash/crc32"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/randomlog"
)

// This writes the fixture of TestRulesDecideAsInTheRelease. The scenarios reach each rule and
// its boundaries. The seeded logs mix all operations and fields, at each level.
func TestWritePinnedRules(t *testing.T) {
	path := os.Getenv("RULES_FILE")
	if path == "" {
		t.Skip("test/compat/rules.sh runs this in the source of a release")
	}

	var out []byte
	for _, scenario := range ruleScenarios {
		for _, variant := range expandChoices(strings.ReplaceAll(scenario, "~", "[-1us||+1us]")) {
			out = append(out, writeAtLevelsThatDiffer(t, splitSteps(variant))...)
		}
	}
	for level := uint32(1); level <= fsm.ClosedLevel; level++ {
		out = append(out, writeSeededLog(t, level)...)
	}

	if err := os.WriteFile(path, append(out, formatLastLine(out)...), 0o644); err != nil {
		t.Fatal(err)
	}
}

// writeAtLevelsThatDiffer returns the log of the steps at the highest level, and at any two
// neighbouring levels whose results differ.
func writeAtLevelsThatDiffer(t *testing.T, steps []string) (out []byte) {
	var logs []*logWriter
	for level := uint32(1); level <= fsm.ClosedLevel; level++ {
		w := newLogWriter(t, strings.Join(steps, "; "), level)
		for _, step := range steps {
			w.runStep(step)
		}
		logs = append(logs, w)
	}

	for i, w := range logs {
		if i == len(logs)-1 || !slices.Equal(w.results, logs[i+1].results) || i > 0 && !slices.Equal(w.results, logs[i-1].results) {
			out = append(out, w.lines...)
		}
	}
	return out
}

func writeSeededLog(t *testing.T, level uint32) []byte {
	w := newLogWriter(t, fmt.Sprint("random, with seed ", level), level)
	g := randomlog.New(uint64(level))
	g.Level, g.Joins, g.Encrypts = level, true, level >= fsm.EncryptionLevel
	for range 120 {
		for _, res := range w.applyEntry(g.Entry(w.m)) {
			g.ObserveResult(res)
		}
	}
	return w.lines
}

// expandChoices returns text once for each combination of its [a|b], which may be nested.
func expandChoices(text string) (variants []string) {
	before, rest, found := strings.Cut(text, "[")
	if !found {
		return []string{text}
	}

	var choices []string
	for i, depth := 0, 0; depth >= 0; i++ {
		c := rest[i]
		if depth == 0 && (c == '|' || c == ']') {
			choices, rest, i = append(choices, rest[:i]), rest[i+1:], -1
		}
		switch c {
		case '[':
			depth++
		case ']':
			depth--
		}
	}

	for _, choice := range choices {
		variants = append(variants, expandChoices(before+choice+rest)...)
	}
	return variants
}

func splitSteps(text string) (steps []string) {
	for step := range strings.SplitSeq(text, ";") {
		if words := strings.Fields(step); len(words) > 0 {
			steps = append(steps, strings.Join(words, " "))
		}
	}
	return steps
}

// logWriter applies one log to a new machine, and collects its lines for the fixture.
type logWriter struct {
	t       *testing.T
	m       *fsm.Machine
	lines   []byte
	results []string

	now fsm.Moment
	key string // of the latest claim
}

// scenarioStart is the log time of the first step of each scenario, on a full minute.
const scenarioStart fsm.Time = 1_800_000_000_000_000

const firstKey = "k"

func newLogWriter(t *testing.T, name string, level uint32) *logWriter {
	w := &logWriter{t: t, m: fsm.New(fsm.NewMemory()), lines: []byte("log\t" + name + "\n"), key: firstKey}
	w.runStep(fmt.Sprintf("LEVEL level:%d & %s", level, putScenarioPolicy))
	w.results = nil // only those of the steps are compared between levels
	w.now.Time = scenarioStart
	return w
}

func (w *logWriter) applyEntry(e *fsm.Entry) []fsm.Result {
	encoded, err := fsm.EncodeEntry(e)
	if err != nil {
		w.t.Fatal(err)
	}
	results := w.m.Apply(w.m.Index()+1, e)

	var summaries []string
	for _, res := range results {
		summaries = append(summaries, summarizeResult(w.t, res))
		if res.Outcome == fsm.OutcomeReserved {
			w.key = res.Record.Key
		}
	}
	w.results = append(w.results, summaries...)
	w.lines = fmt.Appendf(w.lines, "entry\t%x\t%s\t%s\n", encoded, formatStateHash(w.m), strings.Join(summaries, "\t"))
	return results
}

// applyLargeStep returns one checksum of all results. It uses only what the machine knows, so that
// the reader of the fixture builds the same entry.
func applyLargeStep(t *testing.T, m *fsm.Machine, step string) string {
	parser := &logWriter{t: t, m: m, now: m.Moment(), key: firstKey}
	sum := crc32.NewIEEE()
	for _, res := range m.Apply(m.Index()+1, parser.parseEntry(step)) {
		fmt.Fprintln(sum, summarizeResult(t, res))
	}
	return fmt.Sprintf("%08x", sum.Sum32())
}

func (w *logWriter) runStep(step string) {
	switch verb, rest, _ := strings.Cut(step, " "); verb {
	case "at":
		elapsed := w.sumMicros(rest)
		w.now = fsm.Moment{Time: scenarioStart + fsm.Time(elapsed), Lease: fsm.LeaseTime(elapsed)}
	case "jump":
		w.now.Time += fsm.Time(w.sumMicros(rest))
	case "restore":
		hold := rest != "open"
		w.m.FenceRestore(w.now.Time, restoredClusterID, hold)
		w.lines = fmt.Appendf(w.lines, "restore\t%d %t\t%s\n", w.now.Time, hold, formatStateHash(w.m))
	case "slow": // the reader finds it in the log's name
	case "large":
		checksum := applyLargeStep(w.t, w.m, rest)
		w.results = append(w.results, checksum)
		w.lines = fmt.Appendf(w.lines, "step\t%s\t%s\t%s\n", rest, formatStateHash(w.m), checksum)
	default:
		w.applyEntry(w.parseEntry(step))
	}
}

func (w *logWriter) parseEntry(step string) *fsm.Entry {
	e := &fsm.Entry{TimeUs: int64(w.now.Time), LeaseTimeUs: int64(w.now.Lease)}
	for text := range strings.SplitSeq(step, " & ") {
		count, command, _ := strings.Cut(text, " times ")
		times, err := strconv.Atoi(count)
		if err != nil {
			times, command = 1, text
		}
		for i := range times {
			numbered := strings.ReplaceAll(command, "#####", fmt.Sprintf("%05d", i))
			e.Commands = append(e.Commands, w.parseCommand(strings.ReplaceAll(numbered, "#", strconv.Itoa(i))))
		}
	}
	return e
}

var (
	sumInBrackets = regexp.MustCompile(`<.*?>`)
	termOfSum     = regexp.MustCompile(`[+-]?\w+`)
)

func (w *logWriter) parseCommand(text string) *fsm.Command {
	text = sumInBrackets.ReplaceAllStringFunc(text, func(sum string) string { return fmt.Sprint(w.sumMicros(sum)) })
	c := new(fsm.Command)
	if err := prototext.Unmarshal([]byte("op:OP_"+text), c); err != nil {
		w.t.Fatalf("parsing %s: %v", text, err)
	}

	for i, pointer := range c.Redacted {
		if n, err := strconv.Atoi(strings.TrimSuffix(pointer, " bytes")); err == nil {
			c.Redacted[i] = strings.Repeat("x", n)
		}
	}

	lacks := func(field string) bool { return !strings.Contains(text, " "+field+":") }
	if lacks("namespace") {
		c.Namespace = fsm.DefaultNamespace
	}
	if lacks("key") && lacks("fingerprint") {
		c.Key = w.key
	}
	if lacks("attempt_id") && (c.Op == fsmpb.Op_OP_RESERVE || c.Op == fsmpb.Op_OP_ABANDON) {
		c.AttemptId = "a"
	}
	if lacks("token") && !fsm.Tokenless(c) {
		c.Token = uint64(scenarioStart)
		if r, ok := w.m.Record(c.Namespace, c.Key); ok && r.Token != 0 {
			c.Token = r.Token
		}
	}
	return c
}

// sumMicros returns the microseconds of a text such as start+10s-1us.
func (w *logWriter) sumMicros(text string) (sum int64) {
	text = strings.ReplaceAll(text, "start", fmt.Sprintf("%dus", scenarioStart))
	for _, term := range termOfSum.FindAllString(text, -1) {
		d, err := time.ParseDuration(term)
		if err != nil {
			w.t.Fatal(err)
		}
		sum += fsm.Micros(d)
	}
	return sum
}
