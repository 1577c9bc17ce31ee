package server

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/onced/onced/cluster"
)

func TestParseMembers(t *testing.T) {
	t.Parallel()
	got, err := parseMembers(" n1=127.0.0.1:1, n2=host:2,,n3=[::1]:3 ", nil)
	want := []cluster.Member{{ID: "n1", Address: "127.0.0.1:1"}, {ID: "n2", Address: "host:2"}, {ID: "n3", Address: "[::1]:3"}}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("parseMembers: error = %v, want nil; members (-want +got):\n%s", err, diff)
	}
}
