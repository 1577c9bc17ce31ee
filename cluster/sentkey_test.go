package cluster

import (
	"testing"

	"github.com/onced/onced/fsm"
)

func TestASentKeyIsDroppedBelowItsLevel(t *testing.T) {
	t.Parallel()
	n := &Node{cfg: Config{levelOf: fsm.LevelOf}, fsm: newRaftFSM(nil)}
	for level, want := range map[uint32]string{fsm.SentKeyLevel - 1: "", fsm.SentKeyLevel: "order 7"} {
		n.fsm.level.Store(level)
		c := reserveCmd("order-0001")
		c.SentKey = "order 7"
		if err := n.checkCommandsFeatureLevel([]*fsm.Command{c}); err != nil || c.SentKey != want {
			t.Errorf("at feature level %d: sent key %q, error %v; want %q and no error", level, c.SentKey, err, want)
		}
	}
}
