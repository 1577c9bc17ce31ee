package fsm_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Nodes of two versions apply the same log, so no rule of a released level may change, not even by a
// microsecond. test/compat/rules.sh has a release write these fixtures. Each has many logs, in
// lines whose fields are separated by tabs:
//
//	log      its name
//	entry    the entry in hex                the state hash after it    each command's result
//	restore  its time, and whether it holds  the state hash after it
//	step     a step of a scenario            the state hash after it    a checksum of its results
//	end      a checksum of all lines before it
//
// A step stands for an entry that is too large to store. It has the time of the entry before it.
func TestRulesDecideAsInTheRelease(t *testing.T) {
	t.Parallel()
	fixtures, _ := filepath.Glob("testdata/rules_*.log.gz")
	if len(fixtures) == 0 {
		t.Fatal("testdata has no fixture of a release's rules")
	}
	for _, path := range fixtures {
		t.Run(filepath.Base(path), func(t *testing.T) { replayFixture(t, path) })
	}
}

// Only the soak replays the slow logs, which reach these limits.
func TestLimitsOfTheSlowLogsStayAsReleased(t *testing.T) {
	if fsm.MaxCredentials != 10_000 || fsm.AuditKeptPeople != 100_000 {
		t.Errorf("MaxCredentials = %d and AuditKeptPeople = %d, want 10000 and 100000: another limit needs a new feature level",
			fsm.MaxCredentials, fsm.AuditKeptPeople)
	}
}

// readFixture returns the lines before the last. Damage must not pass, nor look like a changed rule.
func readFixture(path string) (string, error) {
	compressed, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	reader, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(reader)
	if err != nil {
		return "", err
	}

	logs := text[:bytes.LastIndex(text, []byte("\nend\t"))+1]
	if len(logs) == 0 || string(text[len(logs):]) != formatLastLine(logs) {
		return "", errors.New("its last line is not the checksum of the others")
	}
	return string(logs), nil
}

func formatLastLine(logs []byte) string { return fmt.Sprintf("end\t%08x\n", crc32.ChecksumIEEE(logs)) }

func replayFixture(t *testing.T, path string) {
	logs, err := readFixture(path)
	if err != nil {
		t.Fatalf("%s is damaged, so restore it from Git: %v", path, err)
	}

	var log *replayedLog
	skipsLog := false
	for line := range strings.Lines(logs) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if fields[0] == "log" {
			skipsLog = strings.HasPrefix(fields[1], "slow;") && nodetest.ShortOrLong(true, false)
		}
		if skipsLog {
			continue
		}

		switch fields[0] {
		case "log":
			log = &replayedLog{t: t, name: fields[1], m: fsm.New(fsm.NewMemory())}
		case "entry":
			log.checkEntry(fields[1], fields[2], fields[3:])
		case "restore":
			log.checkRestore(fields[1], fields[2])
		case "step":
			log.checkStep(fields[1], fields[2], fields[3])
		default:
			t.Fatalf("a line begins with %q, want log, entry, restore or step", fields[0])
		}
	}
}

// replayedLog is one log of a fixture, as far as this version has applied it.
type replayedLog struct {
	t    *testing.T
	name string
	m    *fsm.Machine
}

func (l *replayedLog) checkEntry(inHex, wantHash string, wantResults []string) {
	encoded, err := hex.DecodeString(inHex)
	if err != nil {
		l.t.Fatal(err)
	}
	entry, err := fsm.DecodeEntry(encoded)
	if err != nil {
		l.reportDifference("decoding the next entry: %v", err)
	}

	for i, res := range l.m.Apply(l.m.Index()+1, entry) {
		if got := summarizeResult(l.t, res); got != wantResults[i] {
			l.reportDifference("command %d: result = %s, want %s\ncommand: %v\nresult: %v",
				i+1, got, wantResults[i], entry.Commands[i], res.Proto())
		}
	}
	if got := formatStateHash(l.m); got != wantHash {
		l.reportDifference("state hash = %s, want %s, although the results agree\nentry: %v", got, wantHash, entry)
	}
}

func (l *replayedLog) checkRestore(arguments, wantHash string) {
	var now fsm.Time
	var hold bool
	if _, err := fmt.Sscan(arguments, &now, &hold); err != nil {
		l.t.Fatal(err)
	}

	l.m.FenceRestore(now, restoredClusterID, hold)
	if got := formatStateHash(l.m); got != wantHash {
		l.reportDifference("the restore after it: state hash = %s, want %s", got, wantHash)
	}
}

func (l *replayedLog) checkStep(step, wantHash, wantResults string) {
	if got := applyLargeStep(l.t, l.m, step); got != wantResults {
		l.reportDifference("checksum of the results = %s, want %s\nstep: %s", got, wantResults, step)
	}
	if got := formatStateHash(l.m); got != wantHash {
		l.reportDifference("state hash = %s, want %s, although the results agree\nstep: %s", got, wantHash, step)
	}
}

func (l *replayedLog) reportDifference(format string, args ...any) {
	l.t.Helper()
	l.t.Fatalf("the release decides differently, and a new rule needs a new feature level\nlog: %s\nentry %d at level %d: %s",
		l.name, l.m.Index(), l.m.Level(), fmt.Sprintf(format, args...))
}

const restoredClusterID = "restored"

func formatStateHash(m *fsm.Machine) string { return fmt.Sprintf("%016x", m.StateHash()) }

// summarizeResult returns the refusal or outcome of res, and a checksum of all its fields except the
// sentences for people. That includes the record's Size, which decides quotas but is in no state hash.
func summarizeResult(t *testing.T, res fsm.Result) string {
	p := res.Proto()
	p.Detail = ""
	for _, key := range p.Unsettled {
		key.Detail = ""
	}

	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	if res.Record != nil {
		b = binary.AppendVarint(b, fsm.Size(res.Record))
	}
	return fmt.Sprintf("%s/%08x", cmp.Or(p.Code, p.Outcome.String()), crc32.ChecksumIEEE(b))
}
