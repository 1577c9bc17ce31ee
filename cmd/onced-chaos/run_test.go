package main

import (
	"strings"
	"testing"
	"time"
)

// The row of a run has this command, too.
func TestLinkDelayIsInTheCommandThatRepeatsARun(t *testing.T) {
	t.Parallel()
	var o runOptions
	if got := o.rerunCommandLine(); strings.Contains(got, "--link-delay") {
		t.Errorf("command = %q, want no --link-delay", got)
	}
	o.LinkDelay = 5 * time.Millisecond
	if got, want := o.rerunCommandLine(), " --link-delay 5ms "; !strings.Contains(got, want) {
		t.Errorf("command = %q, want %q in it", got, want)
	}
}
