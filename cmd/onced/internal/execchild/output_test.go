package execchild

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestExecLosesNoOutputWithASlowReader(t *testing.T) {
	t.Parallel()
	r, w := io.Pipe()
	p, err := newRecordingOutputPipe("output", w, 100)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = p.in.WriteString("first")
	_, _ = r.Read(make([]byte, 1)) // p now waits for the reader
	_, _ = p.in.WriteString(" last")
	p.closeWriterAndSetDeadline(0)
	go func() { nodetest.Receive(t, p.done); w.Close() }()
	if rest, _ := io.ReadAll(r); string(rest) != "irst last" || string(p.recorded) != "first last" {
		t.Errorf("a slow reader got the rest %q, and %q was recorded; want \"irst last\" and \"first last\"",
			rest, p.recorded)
	}
}

// unwrappableStdout is a writer in front of a file, like the standard output of a command of onced.
type unwrappableStdout struct{ io.Writer }

func (w unwrappableStdout) Unwrap() io.Writer { return w.Writer }

func TestExecBackgroundOutputReachesAFileOrWarns(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	for to, warns := range map[io.Writer]bool{unwrappableStdout{log}: false, io.Discard: true} {
		p, err := newRecordingOutputPipe("output", to, 100)
		if err != nil {
			t.Fatal(err)
		}
		step := exec.Command("sh", "-c", "read line; echo late")
		step.Stdout = p.in
		gate, _ := step.StdinPipe()
		if err := step.Start(); err != nil {
			t.Fatal(err)
		}

		p.closeWriterAndSetDeadline(0)
		nodetest.Receive(t, p.done)
		var result Result
		if result.addOutputIfWithinLimit(p, &recordingOutputPipe{}, 100); !result.OutputOmitted {
			t.Errorf("output that has not ended is recorded as %+v, want it omitted", result)
		}
		gate.Close()
		if err := step.Wait(); err != nil || strings.Contains(p.warning, "dropped") != warns {
			t.Errorf("a background step that writes to %T: error %v, warning %q; want no error, and a warning: %t",
				to, err, p.warning, warns)
		}
	}

	nodetest.Eventually(t, "the line is in the log", func() bool {
		b, _ := os.ReadFile(log.Name())
		return string(b) == "late\n"
	})
}
