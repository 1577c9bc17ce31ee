package compat

import (
	"os"
	"strings"
)

func (r release) exportsAudit() bool { return r.isAtLeast("0.6.0") }

// exportAuditAfterCursor returns the entries of the audit trail after a cursor file, and moves that on.
func (d *deployment) exportAuditAfterCursor(program, cursorFile string) string {
	return mustRun(d.t, program, "audit", "--cursor-file", d.path(cursorFile), "-o", "json",
		"--endpoints", d.url(d.calledNode), "--token-file", d.path("token"))
}

// assertAuditExportContinues checks that the release's cursor repeats no entry, and leaves none out.
func (d *deployment) assertAuditExportContinues(program string) {
	earlier := strings.Count(string(must(os.ReadFile(d.path("audit.jsonl")))(d.t)), "\n")
	later := d.exportAuditAfterCursor(program, "audit.cursor")
	whole := strings.SplitAfter(d.exportAuditAfterCursor(program, "new.cursor"), "\n")
	if earlier == 0 || earlier >= len(whole)-1 {
		d.t.Fatalf("the release exported %d of %d entries, want some before its cursor and some after", earlier, len(whole)-1)
	}

	// The trail may have grown between the two exports.
	if want := strings.Join(whole[earlier:], ""); later == "" || !strings.HasPrefix(want, later) {
		d.t.Errorf("the export after the release's cursor has:\n%s\nwant:\n%s", later, want)
	}
}
