package chaos

import (
	"bufio"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/idem"
)

// History records every call when it ends, as JSON lines in a file, and in memory
// for the checks.
type History struct {
	began time.Time

	opsMu sync.Mutex // guards all below
	ops   []*Op
	file  *os.File
	w     *bufio.Writer
	err   error
	batch int
	acks  []ackedWrite
}

// ackedWrite has the times of one acknowledged write: when it was sent, and when it was
// answered.
type ackedWrite struct{ call, ret int64 }

// NewHistory starts a history in the file path. Its times count from now. If path
// is empty, it is only in memory.
func NewHistory(path string) (*History, error) {
	h := &History{began: time.Now(), w: bufio.NewWriter(io.Discard)}
	if path != "" {
		f, err := os.Create(path)
		if err != nil {
			return nil, err
		}
		h.file, h.w = f, bufio.NewWriterSize(f, 256<<10)
	}
	return h, nil
}

// now returns the time since the start, in nanoseconds.
func (h *History) now() int64 { return int64(time.Since(h.began)) }

// add records a call that has ended, and numbers it.
func (h *History) add(o *Op) {
	h.opsMu.Lock()
	defer h.opsMu.Unlock()
	o.ID = len(h.ops) + 1
	h.ops = append(h.ops, o)
	if o.isAcknowledgedWrite() {
		h.acks = append(h.acks, ackedWrite{o.Call, o.Return})
	}
	b, err := json.Marshal(o)
	if err == nil {
		_, err = h.w.Write(append(b, '\n'))
	}
	h.err = errors.Join(h.err, err)
}

// nextBatchNumber returns the number for a batch.
func (h *History) nextBatchNumber() int {
	h.opsMu.Lock()
	defer h.opsMu.Unlock()
	h.batch++
	return h.batch
}

// Ops returns the calls that have ended so far, in that order.
func (h *History) Ops() []*Op {
	h.opsMu.Lock()
	defer h.opsMu.Unlock()
	return h.ops[:len(h.ops):len(h.ops)]
}

// firstAckAfter returns the earliest acknowledgement of a write that was sent at or
// after t, or 0.
func (h *History) firstAckAfter(t int64) int64 {
	h.opsMu.Lock()
	defer h.opsMu.Unlock()
	first := int64(0)
	for i := len(h.acks) - 1; i >= 0 && h.acks[i].ret >= t; i-- {
		if h.acks[i].call >= t {
			first = h.acks[i].ret
		}
	}
	return first
}

// longestTimeWithoutAck returns the longest time between from and to without an acknowledged
// write.
func (h *History) longestTimeWithoutAck(from, to int64) time.Duration {
	h.opsMu.Lock()
	defer h.opsMu.Unlock()
	longest, last := int64(0), from
	for _, a := range h.acks {
		if a.ret < from || a.ret > to {
			continue
		}
		longest = max(longest, a.ret-last)
		last = max(last, a.ret)
	}
	return time.Duration(max(longest, to-last))
}

// maxLogTimeSkew returns the largest difference between log time and this host's clock.
// For each call that the log decided, it takes the smallest difference during the
// call. Faults may change the nodes' wall clocks, but log time must not follow a
// single one.
func (h *History) maxLogTimeSkew() time.Duration {
	h.opsMu.Lock()
	defer h.opsMu.Unlock()
	began, worst := h.began.UnixMilli(), int64(0)
	for _, o := range h.ops {
		if o.Fate != FateKnown || o.Answer.Time == 0 || o.Answer.Local {
			continue
		}
		from, to := began+o.Call/1e6, began+o.Return/1e6
		worst = max(worst, from-o.Answer.Time, o.Answer.Time-to)
	}
	return time.Duration(worst) * time.Millisecond
}

// Close writes the buffered lines.
func (h *History) Close() error {
	h.opsMu.Lock()
	defer h.opsMu.Unlock()
	err := errors.Join(h.err, h.w.Flush())
	if h.file != nil {
		err = errors.Join(err, h.file.Close())
	}
	return err
}

// ReadHistory reads a history, for example to check a stored one again.
func ReadHistory(path string) ([]*Op, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var ops []*Op
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 4<<20)
	for lines.Scan() {
		o := new(Op)
		if err := json.Unmarshal(lines.Bytes(), o); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", path, len(ops)+1, err)
		}
		ops = append(ops, o)
	}
	return ops, lines.Err()
}

// keyCreationTime returns the creation time that a key carries, or 0.
func keyCreationTime(key string) int64 {
	ms, _ := idem.BirthOfUUIDv7(key)
	return ms
}

// formatMillis formats milliseconds as a duration for the API.
func formatMillis(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

// The kinds of Op.
const (
	Reserve = "reserve"
	Commit  = "commit"
	Fail    = "fail"
	Release = "release"
	Extend  = "extend"
	Cancel  = "cancel"
	Resolve = "resolve"
	Doubt   = "doubt"
	Get     = "get" // a strong read
)

// Fate says what the caller knows about a call.
type Fate string

const (
	// FateKnown: the answer says what was decided.
	FateKnown Fate = "known"
	// FateUnknown: there was no answer, or one with applied "unknown". The call may
	// have been applied at any time after it was sent.
	FateUnknown Fate = "unknown"
	// FateNotApplied: the answer guarantees that the call was not applied and never will
	// be.
	FateNotApplied Fate = "nothing"
)

// Op is one call on one key, as a client saw it, and one line of the history. Times
// are nanoseconds since the start of the run, durations are milliseconds.
type Op struct {
	ID     int    `json:"id"`
	Client int    `json:"client"`
	Node   string `json:"node"`
	Call   int64  `json:"call"`
	Return int64  `json:"return"` // when the client stopped waiting, whatever the result

	NS              string `json:"ns"`
	Key             string `json:"key"`
	Fingerprint     string `json:"fingerprint,omitempty"` // the symbol of a trade; the answer then sets Key
	Kind            string `json:"kind"`
	Request         string `json:"request,omitempty"` // stands for both the request and the operation
	AttemptID       string `json:"attemptId,omitempty"`
	Token           string `json:"token,omitempty"`
	Lease           int64  `json:"lease,omitempty"` // 0: the namespace's
	TTL             int64  `json:"ttl,omitempty"`   // 0: the namespace's
	Wait            int64  `json:"wait,omitempty"`
	Verdict         string `json:"verdict,omitempty"` // commit, fail, resolve: committed, failed, not_applied
	Sure            bool   `json:"sure,omitempty"`    // resolve: not_applied, although the work may still be under way
	Unbound         bool   `json:"unbound,omitempty"` // release: the next claim may be for another request
	ErrorCode       string `json:"errorCode,omitempty"`
	Response        string `json:"response,omitempty"` // JSON; "": none
	ExpectedVersion uint64 `json:"expectedVersion,omitempty"`
	Batch           int    `json:"batch,omitempty"` // the same number above 0 for all calls of a batch

	RedriveFor  int64  `json:"redriveFor,omitzero"`
	Credential  string `json:"credential,omitempty"` // reserve: its credentialHash
	AllAttempts bool   `json:"allAttempts,omitzero"`

	Fate   Fate    `json:"fate"`
	Answer *Answer `json:"answer,omitempty"` // if Fate is FateKnown
	Cause  string  `json:"cause,omitempty"`  // otherwise

	Leader string `json:"leader,omitempty"` // the response's Onced-Leader, if it had one
}

// Answer is the answer to a call that was decided.
type Answer struct {
	Says   string `json:"says"` // the outcome, or the code without idempotency_ and key_
	Status int    `json:"status"`
	Index  uint64 `json:"index,omitempty"`
	Time   int64  `json:"time,omitempty"` // log time of the decision, in milliseconds

	Token     string `json:"token,omitempty"`
	AttemptID string `json:"attemptId,omitempty"`
	Resumed   bool   `json:"resumed,omitempty"`
	Left      int64  `json:"left,omitempty"`     // the remaining lease, in milliseconds
	Ended     string `json:"ended,omitempty"`    // how the previous attempt ended
	Previous  uint32 `json:"previous,omitempty"` // its number
	Verdict   string `json:"verdict,omitempty"`
	Local     bool   `json:"local,omitempty"` // may come from the node's memory

	Unreadable bool `json:"unreadable,omitzero"` // the node could not decrypt the response

	Record *SeenRecord `json:"record,omitempty"`
}

// SeenRecord is a record in an answer. Times are in milliseconds; 0: none.
type SeenRecord struct {
	Key       string `json:"key,omitempty"` // only if the call had none
	Status    string `json:"status"`
	Attempt   uint32 `json:"attempt"`
	Version   uint64 `json:"version"`
	Created   int64  `json:"created,omitempty"`
	Lease     int64  `json:"lease,omitempty"` // end of the lease, for people
	Settled   int64  `json:"settled,omitempty"`
	Expires   int64  `json:"expires,omitempty"`
	Retained  int64  `json:"retained,omitempty"`
	ErrorCode string `json:"errorCode,omitempty"`
	Response  string `json:"response,omitempty"`
	Token     string `json:"token,omitempty"`
	AttemptID string `json:"attemptId,omitempty"`
	EffectID  string `json:"effectId,omitempty"`
	Until     int64  `json:"redriveUntil,omitzero"`
	Redrives  uint32 `json:"redrives,omitzero"`
	// Text is the whole record as it was sent, without replay counts and without
	// what only the holder sees. It is the same in every replay of one outcome.
	Text string `json:"text,omitempty"`
}

// encodeOutcome returns a text that is equal for equal outcomes.
func encodeOutcome(verdict, errorCode, response string) string {
	return verdict + "\x1f" + errorCode + "\x1f" + response
}

func (o *Op) encodedOutcome() string { return encodeOutcome(o.Verdict, o.ErrorCode, o.Response) }

func (s *SeenRecord) encodedOutcome() string { return encodeOutcome(s.Status, s.ErrorCode, s.Response) }

// settled reports whether the record shows an outcome.
func (s *SeenRecord) settled() bool {
	return s != nil && (s.Status == "committed" || s.Status == "failed")
}

// isAcknowledgedWrite reports whether the answer to o confirms a write, a new or an
// earlier one.
func (o *Op) isAcknowledgedWrite() bool {
	if o.Fate != FateKnown || o.Kind == Get {
		return false
	}
	switch o.Answer.Says {
	case "reserved", "committed", "failed", "released", "extended", "cancelled", "resolved", "doubted":
		return o.Answer.Status < 300
	}
	return false
}

// wasGranted reports whether o was granted a claim, a new or a resumed one.
func (o *Op) wasGranted() bool {
	return o.Fate == FateKnown && o.Kind == Reserve && o.Answer.Status == 201
}

// String returns o on one line, for the picture of a failed history.
func (o *Op) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", o.Node, o.Kind)
	for _, p := range []struct{ name, value string }{
		{"req", o.Request},
		{"attempt", shortID(o.AttemptID)},
		{"token", o.Token},
		{"credential", o.Credential},
		{"verdict", o.Verdict},
		{"response", o.Response},
		{"error", o.ErrorCode},
	} {
		if p.value != "" {
			fmt.Fprintf(&b, " %s=%s", p.name, p.value)
		}
	}

	for _, p := range []struct {
		name  string
		value int64
	}{{"lease", o.Lease}, {"ttl", o.TTL}, {"wait", o.Wait}, {"redriveFor", o.RedriveFor}, {"if", int64(o.ExpectedVersion)}} {
		if p.value != 0 {
			fmt.Fprintf(&b, " %s=%d", p.name, p.value)
		}
	}

	if o.Sure {
		b.WriteString(" sure")
	}
	if o.AllAttempts {
		b.WriteString(" allAttempts")
	}
	if o.Unbound {
		b.WriteString(" unbound")
	}

	b.WriteString(" -> ")
	if o.Fate != FateKnown {
		b.WriteString(string(o.Fate))
		return b.String()
	}

	a := o.Answer
	fmt.Fprintf(&b, "%d %s @%d #%d", a.Status, a.Says, a.Time, a.Index)
	if a.Resumed {
		b.WriteString(" resumed")
	}
	if a.Token != "" {
		b.WriteString(" token=" + a.Token)
	}
	if r := a.Record; r != nil {
		fmt.Fprintf(&b, " {%s a%d v%d lease=%d expires=%d %s}", r.Status, r.Attempt, r.Version, r.Lease, r.Expires, r.Response)
		if r.Until != 0 {
			fmt.Fprintf(&b, " effect=%s redrives=%d until=%d", shortID(r.EffectID), r.Redrives, r.Until)
		}
	}
	return b.String()
}

func shortID(s string) string { return s[max(0, len(s)-6):] }
