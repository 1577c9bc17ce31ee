package backup

import (
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

func TestDiffIgnoresARecordOnlyMarkedAsKeptForever(t *testing.T) {
	old := &fsm.Record{Token: 7, Version: 2, Status: fsm.Committed}
	kept := &fsm.Record{Token: 7, Version: 3, Status: fsm.Committed, Kept: true}
	if !isRecordUnchanged(old, kept) || !isRecordUnchanged(kept, kept) {
		t.Error("the diff lists a record whose only change is that it is kept for ever")
	}
	kept.Version, kept.Operation = 4, idem.RedactedOperation
	if isRecordUnchanged(old, kept) {
		t.Error("the diff omits a record that was redacted and then kept for ever")
	}
}
