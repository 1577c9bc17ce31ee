package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/onced/onced/internal/lab/chaos"
)

// prepareTimelineDir makes the file's directory, so that a wrong path is refused before the run.
func prepareTimelineDir(file string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return fmt.Errorf("%s is a directory: name a file", file)
	}
	return nil
}

// saveTimelineAndPrintSummary saves the timeline, and prints the summary. A timeline that cannot be
// saved does not change the verdict.
func (o *runOptions) saveTimelineAndPrintSummary(report *chaos.Report, dirIsTemporary bool) {
	usualFile := filepath.Join(o.Dir, "timeline.svg")
	if dirIsTemporary {
		usualFile = o.Dir + ".svg"
	}

	saved := cmp.Or(o.timeline, usualFile)
	if err := os.WriteFile(saved, report.TimelineSVG(), 0o644); err != nil {
		saved = "not saved: " + err.Error()
	}
	o.Progress("\n%s", report.Summary(saved))
}
