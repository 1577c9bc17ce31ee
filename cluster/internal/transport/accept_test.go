package transport

import (
	"log/slog"
	"net"
	"testing"
)

func TestAPortThatItsOwnerClosedIsNoError(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	var log lockedBuffer
	n := &Network{cfg: Config{Listener: l}, ctx: t.Context(), log: slog.New(slog.NewTextHandler(&log, nil))}
	n.acceptLoop()
	if log.String() != "" {
		t.Errorf("the accept loop logged this after its listener was closed, want nothing:\n%s", log.String())
	}
}
