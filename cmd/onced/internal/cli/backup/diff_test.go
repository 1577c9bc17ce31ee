package backup

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm"
)

func TestFlagsToRaisePolicy(t *testing.T) {
	policy, _ := fsm.Preset("gateway")
	needed := fsm.Policy{TTL: time.Hour, Retention: 90 * time.Minute, KeepForever: true}
	if got := flagsToRaisePolicy(policy, needed); got != " --ttl 1h --retention 1h30m --on-expired reject --keep-forever" {
		t.Errorf("flags to raise the gateway preset = %q, want the needed ttl, retention, on-expired and keep-forever",
			got)
	}
	if got := flagsToRaisePolicy(needed, needed); got != "" {
		t.Errorf("flags to raise a sufficient policy = %q, want none", got)
	}
}
