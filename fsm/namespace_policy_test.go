package fsm

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestApplyPatchValidatesEachPolicyField(t *testing.T) {
	t.Parallel()
	strict, _ := Preset("strict")
	for _, c := range []struct {
		field string // the refused field; "": accepted
		patch *fsmpb.PolicyPatch
	}{
		{"", nil},
		{"", &fsmpb.PolicyPatch{}},
		{"preset", &fsmpb.PolicyPatch{Preset: proto.String("lax")}},
		{"preset", &fsmpb.PolicyPatch{Preset: proto.String("")}},
		{"ttl", &fsmpb.PolicyPatch{TtlUs: proto.Int64(999)}},
		{"", &fsmpb.PolicyPatch{TtlUs: proto.Int64(1000)}},
		{"", &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(MaxTTL))}},
		{"ttl", &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(MaxTTL) + 1)}},
		{"ttl", &fsmpb.PolicyPatch{TtlUs: proto.Int64(1 << 62)}},
		{"retention", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(-1)}},
		{"", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(0)}},
		{"retention", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(Micros(MaxTTL) + 1)}},
		{"lease", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(999)}},
		{"", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(1000)}},
		{"", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(Micros(time.Hour))}},
		{"lease", &fsmpb.PolicyPatch{LeaseUs: proto.Int64(Micros(time.Hour) + 1)}},
		{"maxLease", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(Micros(29 * time.Second))}},
		{"lease", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(1000), LeaseUs: proto.Int64(2000)}},
		{"", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(1000), LeaseUs: proto.Int64(1000)}},
		{"maxLease", &fsmpb.PolicyPatch{MaxLeaseUs: proto.Int64(0)}},
		{"maxResponseBytes", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(-1)}},
		{"", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(0)}},
		{"", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(1 << 20)}},
		{"maxResponseBytes", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(1<<20 + 1)}},
		{"maxRecords", &fsmpb.PolicyPatch{MaxRecords: proto.Int64(-1)}},
		{"maxBytes", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(-1)}},
		{"maxBytes", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(1<<62 + 1)}},
		{"fingerprintWindow", &fsmpb.PolicyPatch{FingerprintWindowUs: proto.Int64(-1)}},
		{"fingerprintWindow", &fsmpb.PolicyPatch{FingerprintWindowUs: proto.Int64(Micros(24*time.Hour) + 1)}},
		{"birthLead", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(0)}},
		{"birthLead", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(Micros(24*time.Hour) + 1)}},
	} {
		p, err := ApplyPatch(strict, c.patch, Level)
		var field *FieldError
		switch {
		case c.field == "" && err != nil:
			t.Errorf("ApplyPatch(%v) = %v, want it accepted", c.patch, err)
		case c.field != "" && (!errors.As(err, &field) || field.Field != c.field || p != strict):
			t.Errorf("%v: want %s refused, got %v", c.patch, c.field, err)
		}

		tm := machineAtFeatureLevel(t, Level)
		before := tm.m.sum
		if res := tm.apply(putNamespaceCmd("default", "c", c.patch)); (res.Code == "invalid_request") != (c.field != "") ||
			c.field != "" && (!strings.HasPrefix(res.Detail, c.field+": ") || tm.m.sum != before) {
			t.Errorf("namespace put with %v = %+v, want the refused field to be %q, and no change on a refusal",
				c.patch, res, c.field)
		}
	}

	// The preset is applied first, then the members.
	p, err := ApplyPatch(strict, &fsmpb.PolicyPatch{
		Preset: proto.String("gateway"), TtlUs: proto.Int64(5000), RetentionUs: proto.Int64(6000),
		LeaseUs: proto.Int64(7000), MaxLeaseUs: proto.Int64(8000), RerunOnLeaseExpiry: proto.Bool(true),
		RerunOnExpired: proto.Bool(false), RejectDuplicates: proto.Bool(false), Redact: proto.Bool(true),
		MaxResponseBytes: proto.Int64(1), MaxRecords: proto.Int64(2), MaxBytes: proto.Int64(3),
		FingerprintWindowUs: proto.Int64(9000), BirthLeadUs: proto.Int64(10_000),
	}, Level)
	want := Policy{
		TTL: 5 * time.Millisecond, Retention: 6 * time.Millisecond, Lease: 7 * time.Millisecond, MaxLease: 8 * time.Millisecond,
		RerunOnLeaseExpiry: true, Redact: true, MaxResponseBytes: 1, MaxRecords: 2, MaxBytes: 3, FingerprintWindow: 9 * time.Millisecond,
		BirthLead: 10 * time.Millisecond,
	}
	if err != nil || p != want {
		t.Errorf("ApplyPatch with a preset and all fields = %+v, %v; want %+v", p, err, want)
	}
}

func TestALimitAbove256KiBNeedsLevel9(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		limit int64
		level uint32
	}{{256 << 10, 1}, {256<<10 + 1, 9}, {1 << 20, 9}} {
		put := putNamespaceCmd("reports", "c", &fsmpb.PolicyPatch{MaxResponseBytes: &c.limit})
		if got := LevelOf(put); got != c.level {
			t.Errorf("a limit of %d bytes needs level %d, want %d", c.limit, got, c.level)
		}
		for _, level := range []uint32{8, 9} {
			if res := machineAtFeatureLevel(t, level).apply(put); res.Changed != (level >= c.level) {
				t.Errorf("a limit of %d bytes at level %d: %+v, want it accepted from level %d", c.limit, level, res, c.level)
			}
		}
	}
}

func TestTheAuditTrailEscapesCallerRulesFromLevel9(t *testing.T) {
	t.Parallel()
	const rule = "whoami:/me#/\u5ba2"
	if got := LevelOf(putNamespaceCmd("default", "c", &fsmpb.PolicyPatch{Caller: new(rule)})); got != 9 {
		t.Errorf("a rule that is not ASCII needs level %d, want 9", got)
	}
	for level, want := range map[uint32]string{8: `caller "" to "` + rule + `"`, 9: `caller "" to "whoami:/me#/\u5ba2"`} {
		if got := (Policy{}).describeChanges(Policy{Caller: rule}, level); got != want {
			t.Errorf("the change at level %d is described as %+q, want %+q", level, got, want)
		}
	}
}
