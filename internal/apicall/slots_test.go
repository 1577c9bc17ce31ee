package apicall

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestSettlementsNeverWaitBehindClaims(t *testing.T) {
	s := newSlots(1)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for _, r := range []*Request{{Claims: true, Wait: time.Second}, {Claims: true}, {}} {
		if _, err := s.take(over, r); err != nil {
			t.Errorf("%+v: %v", r, err)
		}
		if _, err := s.take(over, r); !errors.Is(err, errNoSlot) || !neverSent(err) {
			t.Errorf("beyond the limit, %+v: %v", r, err)
		}
	}
}
