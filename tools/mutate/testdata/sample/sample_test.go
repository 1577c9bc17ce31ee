package sample

import (
	"os"
	"testing"
)

func TestAffordable(t *testing.T) {
	if !affordable(1, 2) || !affordable(2, 2) || affordable(3, 2) {
		t.Error("a price is affordable up to the balance")
	}
}

func TestMayPay(t *testing.T) {
	if mayPay(false, false) {
		t.Error("a stranger may pay")
	}
}

func TestFirst(*testing.T) { first(nil) }

func TestFinish(*testing.T) {
	done := make(chan struct{})
	finish(done)
	for range done {
	}
}

func TestNothing(*testing.T) {}

func TestAlwaysFails(t *testing.T) {
	count(new(int))
	t.Error("it always fails")
}

func TestFailsOnce(t *testing.T) {
	count(new(int))
	if os.Getenv("MUTANT") != "" && os.Mkdir(os.Getenv("SAMPLE_HAS_FAILED"), 0o700) == nil {
		t.Error("it fails by chance")
	}
}
