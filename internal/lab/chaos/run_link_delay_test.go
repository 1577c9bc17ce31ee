package chaos

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestLinkDelayIsRefusedWhereARunCannotHaveIt(t *testing.T) {
	t.Parallel()
	const allButNet = "basic,disk,power,damage,limit,clock,operate,commands,archive"
	for _, c := range []struct {
		delay  time.Duration
		nodes  int
		faults string
		want   string
	}{
		{0, 1, "net", "<nil>"},
		{MaxLinkDelay, 3, allButNet, "<nil>"},
		{-1, 3, "kill", "use 0 to"},
		{MaxLinkDelay + 1, 3, "kill", "for a leader to stay"},
		{time.Millisecond, 2, "kill", "at least three nodes"},
		{time.Millisecond, 5, "power,loss", "faults loss need network namespaces"},
	} {
		faults, err := ParseFaults(c.faults)
		if err != nil {
			t.Fatal(err)
		}
		err = Config{LinkDelay: c.delay, Nodes: c.nodes, Faults: faults}.ValidateLinkDelay()
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%v with %d nodes and %s: error = %v, want %q", c.delay, c.nodes, c.faults, err, c.want)
		}
	}
}

func TestLinkDelayMustShowInEveryWrite(t *testing.T) {
	t.Parallel()
	const delay, roundTrip = 5 * time.Millisecond, 10 * time.Millisecond
	call := func(kind, says string, status int, took time.Duration) *Op {
		return &Op{Kind: kind, Call: 7, Return: 7 + int64(took), Fate: FateKnown, Answer: &Answer{Says: says, Status: status}}
	}
	slow, fast := call(Reserve, "reserved", 201, roundTrip), call(Commit, "committed", 200, roundTrip-1)
	noWrites := []*Op{
		call(Reserve, "replayed", 200, 1), call(Commit, "duplicate", 200, 1), call(Reserve, "in_flight", 409, 1),
		call(Get, "ok", 200, 1),
		{Kind: Commit, Fate: FateUnknown},
	}

	for name, c := range map[string]struct {
		delay time.Duration
		ops   []*Op
		want  string // in the reason; "": the run passes
	}{
		"only other calls are fast": {delay, append([]*Op{slow}, noWrites...), ""},
		"one write is fast":         {delay, []*Op{slow, fast, slow}, "less than a round trip of 10ms"},
		"no write":                  {delay, noWrites, "nothing shows"},
		"no delay":                  {0, noWrites, ""},
	} {
		r := &runner{Config: Config{LinkDelay: c.delay}, history: &History{ops: c.ops}, report: &Report{}}
		r.checkLinkDelay()
		if got := strings.Join(r.report.Reasons, "; "); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: reasons = %q, want %q", name, got, c.want)
		}
	}
}

func TestLinkDelayIsReportedOnlyIfThereIsOne(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]bool{0: false, 2500 * time.Microsecond: true} {
		report := newReport(Config{LinkDelay: delay})
		for phrase, text := range map[string]string{
			" link_delay_ms=": report.Verdict(), "Link delay: ": report.Summary(""), "| delay of each link": report.Markdown(),
		} {
			if strings.Contains(text, phrase) != want || strings.Contains(text, "2.5") != want {
				t.Errorf("with a delay of %v, want %q and its value: %t, in\n%s", delay, phrase, want, text)
			}
		}
	}
}
