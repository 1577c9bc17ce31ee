package chaos

import "testing"

func TestCheckAllRunningNamesTheDeadNode(t *testing.T) {
	t.Parallel()
	nodes := &Nodes{All: []*Node{{ID: "n1", proc: startTestProcess(t, "sleep", "600")}, {ID: "n2", proc: startTestProcess(t, "sleep", "600")}}}
	nodes.All[1].kill()

	const want = "n2 has ended (signal: killed)"
	if err := nodes.checkAllRunning(); err == nil || err.Error() != want {
		t.Errorf("after a kill of n2 the check returns %v, want %q", err, want)
	}
}
