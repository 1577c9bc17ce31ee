package watch

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// auditPollInterval is how often audit --follow asks for new entries.
const auditPollInterval = time.Second

// auditExport prints the trail from a cursor on, for --follow and --cursor-file. It may print
// an entry twice, and leaves none out in silence:
//
//   - The cursor moves only after the entries before it are written, and synced if they go to a file.
//     If that file was removed, the export ends instead.
//   - Each page begins with the cursor's own entry. If the page is of another cluster, or that
//     entry has changed, sequence numbers are being used again, and the export starts over.
//   - It reads all entries and filters them itself, so that a missing number is a dropped entry.
type auditExport struct {
	*auditReader
	cursor     auditCursor
	cursorFile string   // "": the cursor is only in memory
	outputFile *os.File // the standard output, if that is a regular file and there is a cursor file

	outputIsTemporary bool // outputFile has no name on purpose

	headingPrinted bool
	warnedOfScope  bool
}

// exportAfterSavedCursor prints all entries after the cursor in a file.
func (a *auditReader) exportAfterSavedCursor(ctx context.Context, path string, follow bool) error {
	cursor, err := readAuditCursor(path)
	if err != nil {
		return err
	}
	x := &auditExport{auditReader: a, cursor: cursor, cursorFile: path, outputFile: regularFileOfWriter(a.app.Stdout)}
	if x.outputFile != nil {
		x.outputIsTemporary = isUnnamedTemporaryFile(x.outputFile)
		if isSameFileAsPath(x.outputFile, path) {
			return cli.UsageErrorf("--cursor-file %s is also the output: name another file, such as audit.cursor", path)
		}
		if err := ensureFileEndsWithNewline(x.outputFile); err != nil {
			return cli.OutputWriteError(err, "")
		}
	}
	if cursor.ClusterID == "" { // the first run
		a.warnOfMissingNamespace(ctx)
	}
	if follow {
		err = x.follow(ctx)
	} else {
		err = x.exportNewEntries(ctx)
	}
	return x.toExitError(err, cli.OutputFormat{}) // no problem's JSON among the entries
}

// printLatestAndFollow prints the latest limit entries, and then each new one.
func (a *auditReader) printLatestAndFollow(ctx context.Context, limit int) error {
	x := &auditExport{auditReader: a}
	newest, err := x.readPage(ctx, cli.NewQuery("order", "newest"), 1)
	if err != nil {
		return a.app.ExplainCallError(err, cli.ErrorHintSubject{Verb: "audit"}, a.client.Out)
	}
	x.cursor = auditCursorAfterPage(newest)
	entries, more, err := a.readLatest(ctx, strconv.FormatUint(x.cursor.Sequence+1, 10), limit)
	if err != nil {
		return err
	}
	if len(entries) == 0 {
		a.warnOfMissingNamespace(ctx)
	}
	a.warnOfOmittedEntries(more)
	if err = x.printEntries(entries); err == nil {
		err = x.follow(ctx)
	}
	return x.toExitError(err, a.client.Out)
}

// toExitError converts an error of a call or of the output into the error that ends the command.
func (a *auditExport) toExitError(err error, out cli.OutputFormat) error {
	if _, readerIsGone := errors.AsType[*cli.SilentExit](err); err == nil || readerIsGone {
		return err
	}
	return a.app.ExplainCallError(err, cli.ErrorHintSubject{Verb: "audit"}, out)
}

// follow prints new entries until ctx ends, which is not an error. While no node
// responds, it keeps asking: the entries are still there afterwards.
func (a *auditExport) follow(ctx context.Context) error {
	for wasUnavailable := false; ; {
		err := a.exportNewEntries(ctx)
		unavailable := err != nil && cli.ExitCodeForError(err) == cli.ExitUnavailable
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !unavailable:
			return err
		case unavailable && !wasUnavailable:
			fmt.Fprintf(a.app.Stderr, "no response, retrying: %v\n", err)
		}
		if wasUnavailable = unavailable; unavailable {
			// The cluster that comes back may be a new one, or restored from an earlier
			// generation. Accept it, as a new run would. --lineage still applies.
			a.app.Observed = &apicall.ObservedCluster{}
		}
		if apicall.Pause(ctx, auditPollInterval) != nil {
			return nil
		}
	}
}

// exportNewEntries prints the entries from the cursor to the end of the trail.
func (a *auditExport) exportNewEntries(ctx context.Context) error {
	for {
		before := strconv.FormatUint(max(a.cursor.Sequence, 1)-1, 10)
		page, err := a.readPage(ctx, cli.NewQuery("cursor", before), cli.MaxPageSize)
		if err != nil {
			return err
		}
		if page.ClusterID == "" { // a cursor without one could not tell a restore
			return &apicall.NoResponseError{Err: errors.New("the node does not name its cluster")}
		}
		if why := a.cursor.whyInvalidForPage(page); why != "" {
			if err := a.restartAtOldestEntry(page.ClusterID, why); err != nil {
				return err
			}
			continue
		}
		if err := a.exportPage(ctx, page); err != nil || page.NextCursor == "" {
			return err
		}
	}
}

// whyInvalidForPage says why c is no position in the trail of page, or returns "" if it is one. The
// page was read from the entry of c on.
func (c auditCursor) whyInvalidForPage(page auditPage) string {
	switch {
	case page.ClusterID != c.ClusterID:
		return fmt.Sprintf("the cursor is of cluster %s, and this is cluster %s, as after a restore", c.ClusterID, page.ClusterID)
	case c.Sequence == 0:
		return ""
	case len(page.Entries) == 0, page.Entries[0].Sequence == c.Sequence && page.Entries[0].Time != c.Time:
		return fmt.Sprintf("cluster %s no longer has entry %d as it was, as after a start from an old copy of its data",
			c.ClusterID, c.Sequence)
	}
	return ""
}

// restartAtOldestEntry moves the cursor before the oldest entry of a cluster.
func (a *auditExport) restartAtOldestEntry(clusterID, why string) error {
	if a.cursor.ClusterID != "" {
		fmt.Fprintf(a.app.Stderr, "warning: %s: beginning again at the oldest entry; "+
			"may have missed entries that were lost with the former data\n", why)
	}
	return a.moveCursor(auditCursor{ClusterID: clusterID})
}

// exportPage prints the entries of page that are after the cursor, and moves the cursor past them.
func (a *auditExport) exportPage(ctx context.Context, page auditPage) error {
	page.Entries = slices.DeleteFunc(page.Entries, func(e auditEntry) bool { return e.Sequence <= a.cursor.Sequence })
	if len(page.Entries) == 0 {
		return nil
	}
	next := auditCursorAfterPage(page)
	if missing := next.Sequence - a.cursor.Sequence - uint64(len(page.Entries)); missing > 0 {
		if err := a.warnOfDroppedEntries(ctx, missing, next); err != nil {
			return err
		}
	}
	if err := a.printEntries(a.filter.matchingEntries(page.Entries)); err != nil {
		return err
	}
	return a.moveCursor(next)
}

// auditCursorAfterPage returns the position of the last entry of page.
func auditCursorAfterPage(page auditPage) auditCursor {
	if len(page.Entries) == 0 {
		return auditCursor{ClusterID: page.ClusterID}
	}
	last := page.Entries[len(page.Entries)-1]
	return auditCursor{page.ClusterID, last.Sequence, last.Time}
}

// warnOfDroppedEntries says that so many sequence numbers between the cursor and next have no entry.
func (a *auditExport) warnOfDroppedEntries(ctx context.Context, missing uint64, next auditCursor) error {
	if a.warnedOfScope {
		return nil
	}
	var caller idem.Identity
	if err := a.getJSON(ctx, "/v1/whoami", &caller); err != nil {
		return err
	}
	if !slices.Contains(caller.Namespaces, fsm.AllNamespaces) {
		a.warnedOfScope = true
		fmt.Fprintln(a.app.Stderr, "warning: this API token sees only the entries of its namespaces, "+
			"so entries that the cluster has dropped may be missed without a further warning")
		return nil
	}
	fmt.Fprintf(a.app.Stderr, "warning: may have missed %s: cluster %s has dropped that many of the sequence numbers %d to %d\n",
		cli.Pluralize(int(missing), "entry", "entries"), next.ClusterID, a.cursor.Sequence+1, next.Sequence-1)
	return nil
}

// moveCursor records that all entries up to next are written out.
func (a *auditExport) moveCursor(next auditCursor) error {
	a.cursor = next
	if a.cursorFile == "" {
		return nil
	}
	if a.outputFile != nil { // or a power cut could keep the cursor, and lose the entries
		if err := a.outputFile.Sync(); err != nil {
			return cli.OutputWriteError(err, "")
		}
		if isFileRemoved(a.outputFile) && !a.outputIsTemporary {
			return cli.NewExitError(
				cli.ExitOutput, "the output file was removed, as by a rotation, so the cursor was not moved",
				"run the command again with a new output file; it goes on from "+a.cursorFile,
			)
		}
	}
	return next.save(a.cursorFile)
}

// printEntries writes entries of the cursor's cluster.
func (a *auditExport) printEntries(entries []auditEntry) (err error) {
	if a.client.Out.JSON {
		err = a.printJSONLines(entries)
	} else {
		err = a.printRows(entries)
	}
	if err != nil {
		return cli.OutputWriteError(err, "")
	}
	return nil
}

// printJSONLines writes each line by itself, so that a kill hardly ever tears one.
func (a *auditExport) printJSONLines(entries []auditEntry) error {
	clusterID, err := jsontext.AppendQuote(nil, a.cursor.ClusterID)
	if err != nil {
		return err
	}
	for _, e := range entries {
		members := bytes.TrimSuffix(e.raw, []byte("}"))
		if _, err := fmt.Fprintf(a.app.Stdout, "%s,\"clusterId\":%s}\n", members, clusterID); err != nil {
			return err
		}
	}
	return nil
}

func (a *auditExport) printRows(entries []auditEntry) error {
	var lines []string
	addLine := func(cells, cluster string) {
		if a.cursorFile != "" {
			cells += "\t" + cluster
		}
		lines = append(lines, cells)
	}
	if !a.headingPrinted {
		a.headingPrinted = true
		addLine(auditHeading, "CLUSTER")
	}
	for _, e := range entries {
		addLine(e.tableRow(), a.cursor.ClusterID)
	}
	return cli.PrintTableFittedToTerminal(a.app.Stdout, lines...)
}

// regularFileOfWriter returns the regular file that w writes to, or nil.
func regularFileOfWriter(w io.Writer) *os.File {
	if out, ok := w.(*cli.ErrorTrackingStdout); ok {
		w = out.Unwrap()
	}
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f
		}
	}
	return nil
}

// isSameFileAsPath reports whether path names f.
func isSameFileAsPath(f *os.File, path string) bool {
	open, err := f.Stat()
	named, namedErr := os.Stat(path)
	return err == nil && namedErr == nil && os.SameFile(open, named)
}

// isFileRemoved reports whether f has no name, so that its content is lost when it is closed.
func isFileRemoved(f *os.File) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 0
}

// isUnnamedTemporaryFile reports whether f is like those of tmpfile(3), in which a parent process
// collects output. A removed log that a restart loop still holds differs: it is open for appending.
func isUnnamedTemporaryFile(f *os.File) bool {
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	return err == nil && flags&unix.O_APPEND == 0 && isFileRemoved(f)
}

// ensureFileEndsWithNewline ends a line that a full disk or a power cut has left incomplete, so that it
// does not spoil the next one. f is open only for writing. If it cannot be opened again to read,
// it is left as it is.
func ensureFileEndsWithNewline(f *os.File) error {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	reader, err := os.Open(fmt.Sprint("/dev/fd/", f.Fd()))
	if err != nil {
		return nil
	}
	defer reader.Close()
	var last [1]byte
	if _, err := reader.ReadAt(last[:], info.Size()-1); err != nil || last[0] == '\n' {
		return nil
	}
	_, err = f.WriteString("\n")
	return err
}
