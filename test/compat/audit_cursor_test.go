package compat

import (
	"os"
	"strings"
)

func (r release) exportsAudit() bool { return r.since("0.6.0") }

// exportAudit returns the entries of the audit trail after a cursor file, and moves that on.
func (s *site) exportAudit(program, cursorFile string) string {
	return run(s.t, program, "audit", "--cursor-file", s.path(cursorFile), "-o", "json",
		"--endpoints", s.url(s.via), "--token-file", s.path("token"))
}

// continueAuditExport checks that the release's cursor repeats no entry, and leaves none out.
func (s *site) continueAuditExport(program string) {
	earlier := strings.Count(string(must(os.ReadFile(s.path("audit.jsonl")))(s.t)), "\n")
	later := s.exportAudit(program, "audit.cursor")
	whole := strings.SplitAfter(s.exportAudit(program, "new.cursor"), "\n")
	if earlier == 0 || earlier >= len(whole)-1 {
		s.t.Fatalf("the release exported %d of %d entries, want some before its cursor and some after", earlier, len(whole)-1)
	}

	// The trail may have grown between the two exports.
	if want := strings.Join(whole[earlier:], ""); later == "" || !strings.HasPrefix(want, later) {
		s.t.Errorf("the export after the release's cursor has:\n%s\nwant:\n%s", later, want)
	}
}
