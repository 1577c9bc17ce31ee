package localcluster

import (
	"errors"
	"net"
	"strings"
	"testing"
)

func TestBindBlockNamesTheBusyPort(t *testing.T) {
	t.Parallel()
	base, err := FreePorts(30)
	if err != nil {
		t.Fatal(err)
	}

	for _, taken := range []int{base, base + 1, base + 10, base + 21} {
		l, err := net.Listen("tcp", Address(taken))
		if err != nil {
			t.Skip("another process was faster:", err)
		}
		_, err = BindBlock(base, 3)
		l.Close()
		busy, ok := errors.AsType[*busyPortError](err)
		if !ok || busy.port != taken {
			t.Errorf("BindBlock while port %d is taken: error = %v, want a busyPortError for that port", taken, err)
		}
		if err == nil || !strings.Contains(err.Error(), "address already in use") {
			t.Errorf("the error of BindBlock is %v, want the cause \"address already in use\" in it", err)
		}
	}

	// Nothing is left bound by the tries.
	b, err := BindBlock(base, 3)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	for i, want := range []int{base, base + 10, base + 20} {
		if got := b.HTTP[i].Addr().(*net.TCPAddr).Port; got != want {
			t.Errorf("HTTP of node %d on %d, want %d", i+1, got, want)
		}
		if got := b.Peers[i].Addr().(*net.TCPAddr).Port; got != want+1 {
			t.Errorf("peers of node %d on %d, want %d", i+1, got, want+1)
		}
	}
}

// Two clusters that want the default ports get different ones, and the second
// is told why.
func TestBindFreeBlockSkipsBusyPorts(t *testing.T) {
	t.Parallel()
	first, _, err := BindFreeBlock(3)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	second, why, err := BindFreeBlock(3)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	if why == nil || second.Base <= first.Base {
		t.Errorf("the first block begins at %d, the second at %d because of %v; want a higher one, with a reason",
			first.Base, second.Base, why)
	}
}
