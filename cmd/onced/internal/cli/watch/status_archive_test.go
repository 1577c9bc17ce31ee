package watch

import (
	"strings"
	"testing"
)

func TestStatusSaysHowFarTheArchiveReaches(t *testing.T) {
	t.Parallel()
	const (
		none   = `{"index":0,"lagMs":5}`
		behind = `{"index":7,"time":"2026-12-17T12:55:00.5Z","lagMs":300000}`
		recent = `{"index":90,"time":"2026-12-17T13:00:00.5Z","lagMs":400}`
		whole  = `{"index":91,"time":"2026-12-17T13:00:01Z","lagMs":0}`
	)
	for _, c := range []struct{ n1, n2, want string }{
		{"null", "null", ""},
		{"null", none, "Archive (written by n2): no base is known to be whole yet."},
		{none, behind, "Archive (written by n1, n2): a restore would reach 2026-12-17T12:55:00Z (index 7), and lose 5 min of decisions."},
		{recent, behind, "Archive (written by n1, n2): a restore would reach 2026-12-17T13:00:00Z (index 90), and lose less than 1 s of decisions."},
		{recent, whole, "Archive (written by n1, n2): a restore would reach 2026-12-17T13:00:01Z (index 91), and lose no decision."},
	} {
		node := startFakeStatusNode(t, `{"leader":"n1","quorum":{"voters":2,"reachable":2,"needed":2,"canLose":0},"nodes":[`+
			`{"id":"n1","role":"leader","voter":true,"archive":`+c.n1+`},{"id":"n2","role":"follower","voter":true,"archive":`+c.n2+`}]}`)
		out := program.Run(t, nil, "", "status", "--endpoints", node).Stdout
		got := ""
		for line := range strings.Lines(out) {
			if strings.HasPrefix(line, "Archive") {
				got = strings.TrimSpace(line)
			}
		}
		if got != c.want {
			t.Errorf("want the line %q in:\n%s", c.want, out)
		}
	}
}
