package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/onced/onced/internal/cmdline"
)

// watchInterval is the time between two frames of --watch.
const watchInterval = 2 * time.Second

func AddWatchFlag(cmd *cobra.Command, watch *bool) {
	cmd.Flags().BoolVarP(watch, "watch", "w", false, "refresh every 2 s until interrupted")
}

// watchFrame is the output for one round of --watch, and the size of the screen.
type watchFrame struct {
	bytes.Buffer
	columns, rows int
}

// RunWatchLoop calls print again and again until ctx ends, which is not an error. On a
// terminal each frame replaces the one before. While no node responds, the last frame stays,
// with its age.
func (a *App) RunWatchLoop(ctx context.Context, print func(*App) error) error {
	columns, rows := TerminalSizeOfWriter(a.Stdout)
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()

	var last string
	var seen time.Time
	for {
		frame := &watchFrame{columns: columns, rows: rows}
		frameApp := *a
		frameApp.Stdout, frameApp.Stderr = frame, frame
		err := print(&frameApp)
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			last, seen = frame.String(), time.Now()
		case last == "" || ExitCodeForError(err) != ExitUnavailable:
			return err
		}

		shown := last
		if err != nil {
			shown = fmt.Sprintf("%s OLD: %v\n\n%s", HumanDuration(time.Since(seen)), err, last)
		}
		if err := a.drawWatchFrame(shown, columns, rows); err != nil {
			return err
		}

		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// drawWatchFrame prints a frame. On a terminal it begins at the top left, and prints as many
// lines as fit.
func (a *App) drawWatchFrame(text string, columns, rows int) error {
	if rows == 0 || columns == 0 {
		_, err := fmt.Fprintln(a.Stdout, text)
		return err
	}
	const top, endOfLine, endOfScreen = "\x1b[H", "\x1b[K\n", "\x1b[J"
	shown := top
	for line := range strings.Lines(cmdline.Printable(text)) {
		line = strings.TrimSuffix(line, "\n")
		rows -= 1 + max(0, utf8.RuneCountInString(line)-1)/columns // a long line takes several rows
		if rows < 2 {
			shown += "..." + endOfLine
			break
		}
		shown += line + endOfLine
	}
	_, err := fmt.Fprint(UnwrapEscapingWriter(a.Stdout), shown, endOfScreen)
	return err
}

// TerminalSizeOfWriter returns the size of the terminal that shows w, or 0 and 0 if there is none.
func TerminalSizeOfWriter(w io.Writer) (columns, rows int) {
	switch out := UnwrapEscapingWriter(w).(type) {
	case *ErrorTrackingStdout:
		return TerminalSizeOfWriter(out.w)
	case *watchFrame:
		return out.columns, out.rows
	case *os.File:
		if IsTerminal(out) {
			return terminalSize(out)
		}
	}
	return 0, 0
}

// terminalSize returns the size of a terminal, or 0 and 0 if it is unknown.
func terminalSize(f *os.File) (columns, rows int) {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return int(size.Col), int(size.Row)
}

// IsTerminal reports whether w is a terminal. Other devices, such as /dev/null, have no
// size.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}
