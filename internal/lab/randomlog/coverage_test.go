package randomlog

import (
	"slices"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestCoverageNamesWhatWasNeverSent(t *testing.T) {
	t.Parallel()
	used := Coverage{}
	used.Add(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Policy: &fsmpb.PolicyPatch{Redact: new(false)}, Settlements: []*fsmpb.Settlement{{Key: "k"}}})
	for name, missing := range map[string]bool{
		"OP_NAMESPACE_PUT": false, "OP_UNSPECIFIED": false, "OP_REDACT": true,
		"onced.fsm.v1.PolicyPatch.redact": false, "onced.fsm.v1.PolicyPatch.caller": true,
		"onced.fsm.v1.Settlement.key": false, "onced.fsm.v1.Secret.sha256": true,
	} {
		if slices.Contains(used.Missing(), name) != missing {
			t.Errorf("%s is missing: %v, want %v", name, !missing, missing)
		}
	}
}
