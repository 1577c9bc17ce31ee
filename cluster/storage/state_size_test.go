package storage

import (
	"fmt"
	"testing"
)

func TestStateSizeSeparatesResponsesFromRecords(t *testing.T) {
	t.Parallel()
	const keys, each = 20, 50_000
	s, m := openStoreWithState(t, t.TempDir())
	for i := range keys {
		commitRandomResponse(m, "default", fmt.Sprint("order-", i), each)
	}
	must(t, s.States.Compact(t.Context()))
	if got := s.StateSize(); got.Responses < keys*each || got.Tables < got.Responses || got.Files < got.Tables {
		t.Errorf("with %d bytes of responses, the size is %+v", keys*each, got)
	}
}
