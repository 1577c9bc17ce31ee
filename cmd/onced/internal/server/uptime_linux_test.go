package server

import (
	"fmt"
	"os"
	"testing"
	"time"
)

func TestTheUptimeIsThatOfTheKernel(t *testing.T) {
	t.Parallel()
	before := machineUptime()()
	text, err := os.ReadFile("/proc/uptime")
	after := machineUptime()()

	var seconds float64
	if _, scanErr := fmt.Sscan(string(text), &seconds); err != nil || scanErr != nil {
		t.Fatalf("/proc/uptime = %q: %v, %v", text, err, scanErr)
	}
	// A container may get a /proc/uptime of its own, which is shorter.
	if shown := time.Duration(seconds * float64(time.Second)); before <= 0 || after <= before || shown > after+time.Second {
		t.Errorf("the uptime was %v and then %v, and /proc/uptime had %v between them", before, after, shown)
	}
}
