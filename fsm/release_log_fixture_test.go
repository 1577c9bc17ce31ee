package fsm

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
)

// This makes a log for each level, and from level 3 one of redrives. A line has the index, the entry,
// the state hash after it, and the results. test/compat/fixtures.sh has a release save it to LOG_FILE,
// and all later versions must replay it.
func TestReleaseLogFixtureReachesEveryLevel(t *testing.T) {
	var out []byte
	write := func(level uint32, next func(*rand.Rand, *testMachine) *Entry) *testMachine {
		rnd := rand.New(rand.NewPCG(26, uint64(level)))
		tm := newTestMachine(t)
		for index := uint64(1); index <= 700; index++ {
			e := next(rnd, tm)
			for _, c := range e.Commands {
				c.Level = min(c.Level, level)
			}
			out = fmt.Appendf(out, "%d %x ", index, mustEncodeEntry(t, e))
			results := tm.m.Apply(index, e)
			out = fmt.Appendf(out, "%016x", tm.m.StateHash())
			for _, r := range results {
				out = fmt.Appendf(out, ",%d%s", r.Outcome, r.Code)
			}
			out = append(out, '\n')
		}
		if tm.m.Level() != level {
			t.Fatalf("the log never got to level %d", level)
		}
		return tm
	}

	for level := uint32(1); level <= Level; level++ {
		write(level, advanceClockAndDrawEntry)
	}

	for level := uint32(3); level <= Level; level++ {
		redrives := 0
		for _, e := range write(level, redriveEntryGenerator(t, level)).m.Audit(0, 1000) {
			if e.Action == "redrive" {
				redrives++
			}
		}
		if redrives < 20 {
			t.Fatalf("the log has %d redrives at level %d, want at least 20", redrives, level)
		}
	}

	write(4, level4EntryGenerator(t))
	write(5, level5EntryGenerator(t))
	write(6, level6EntryGenerator(t))
	write(7, level7EntryGenerator(t))
	write(9, level9EntryGenerator(t))

	if file := os.Getenv("LOG_FILE"); file != "" {
		if err := os.WriteFile(file, out, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// redriveEntryGenerator makes calls within the rules of redrive and against them.
func redriveEntryGenerator(t *testing.T, level uint32) func(*rand.Rand, *testMachine) *Entry {
	return func(rnd *rand.Rand, tm *testMachine) *Entry {
		pick := func(s ...string) string { return s[rnd.IntN(len(s))] }
		tm.advanceClock(time.Duration(rnd.Int64N(int64(3 * time.Second))))
		key := fmt.Sprint("order-", int64(tm.now/(minute/2)))

		text := fmt.Sprintf(`op: OP_RESERVE attempt_id: "%d" caller_epoch: 1 lease_us: %s000000 redrive_for_us: %s credential_digest: %q`,
			rnd.Uint32(), pick("1", "2", "4"), pick("0", "12000000", "25000000", "60000000", "60000000"), pick("", "", "", "", "", digestB))
		r, known := tm.m.Record("default", key)
		switch {
		case tm.m.Level() < level:
			text = fmt.Sprint("op: OP_LEVEL level: ", level)
		case rnd.IntN(50) == 0:
			key = uuidV7At(tm.now.Add(time.Duration(360+rnd.IntN(10))*24*time.Hour), 0)
		case known && rnd.IntN(3) == 0:
			text = fmt.Sprintf(`op: OP_%s token: %d all_attempts: %t verdict: %d lease_us: 3000000 outcome_digest: "o"`,
				pick("DOUBT", "DOUBT", "DOUBT", "EXTEND", "EXTEND", "RELEASE", "FAIL", "RESOLVE", "COMMIT"), r.Token, rnd.IntN(3) == 0, 1+rnd.IntN(3))
		}
		return entryFromCommandText(t, tm, key, text)
	}
}

// level4EntryGenerator makes the calls that level 4 decides differently: claims after a release,
// imports of redriven keys, and omitted responses with secrets. The log rises to that level
// halfway, so that its rules also meet the records of level 3.
func level4EntryGenerator(t *testing.T) func(*rand.Rand, *testMachine) *Entry {
	return func(rnd *rand.Rand, tm *testMachine) *Entry {
		pick := func(s ...string) string { return s[rnd.IntN(len(s))] }
		tm.advanceClock(time.Duration(rnd.Int64N(int64(2 * time.Second))))
		key := fmt.Sprint("order-", tm.m.Index()/12)
		r, known := tm.m.Record("default", key)

		text := fmt.Sprintf(`op: OP_RESERVE attempt_id: "%d" caller_epoch: 1 lease_us: 1000000 redrive_for_us: %s`,
			rnd.Uint32(), pick("0", "6000000", "60000000", "60000000", "60000000", "60000000"))
		switch n := rnd.IntN(20); {
		case tm.m.Index()%350 == 0:
			text = fmt.Sprint("op: OP_LEVEL level: ", 3+tm.m.Index()/350)
		case n < 2:
			key, text = fmt.Sprint("order-", rnd.Uint64N(1+tm.m.Index()/12)), `op: OP_REDACT reason: "a secret"`
		case !known || n < 13:
		case n < 17:
			text = fmt.Sprintf(`op: OP_RELEASE token: %d`, r.Token)
		case n < 19:
			e := entryFromCommandText(t, tm, key, `op: OP_NAMESPACE_HOLD reason: "an import"`)
			for _, text := range []string{
				fmt.Sprintf(`op: OP_SETTLE reason: "an import" settlements {key: %q verdict: VERDICT_FAILED outcome_digest: "o"}`, key),
				`op: OP_NAMESPACE_OPEN reason: "imported"`,
			} {
				e.Commands = append(e.Commands, entryFromCommandText(t, tm, key, text).Commands...)
			}
			return e
		default:
			text = fmt.Sprintf(`op: OP_COMMIT token: %d outcome_digest: "o" response_omitted: true redacted: "/password"`, r.Token)
		}
		return entryFromCommandText(t, tm, key, text)
	}
}

// level5EntryGenerator runs more claims than a quota admits, and commits some of them under keys that
// rotate. The log rises to that level when it has enough claims of level 4.
func level5EntryGenerator(t *testing.T) func(*rand.Rand, *testMachine) *Entry {
	return func(rnd *rand.Rand, tm *testMachine) *Entry {
		tm.advanceClock(time.Duration(rnd.Int64N(int64(100 * time.Millisecond))))
		index := tm.m.Index()
		key := fmt.Sprint("order-", rnd.Uint64N(index+1), "-0")
		r, known := tm.m.Record("default", key)

		var text string
		switch {
		case index == 0 || index == 250:
			text = fmt.Sprint("op: OP_LEVEL level: ", 4+index/250)
		case index == 1:
			text = "op: OP_NAMESPACE_PUT policy {max_bytes: 5000000 max_response_bytes: 8192}"
		case index%60 == 0 || !known:
			text = fmt.Sprint("op: OP_ENCRYPTION_KEY encryption_key: ", 1+rnd.IntN(3))
		default:
			text = fmt.Sprintf(`op: OP_COMMIT token: %d outcome_digest: "o" has_response: true response: "0123456789" clear_size: 4 encryption_key: %d`,
				r.Token, rnd.IntN(4))
		}

		e := entryFromCommandText(t, tm, key, text)
		for i := range 6 {
			reserve := fmt.Sprintf(`op: OP_RESERVE attempt_id: "a" lease_us: 15000000 lacks_encryption_key: %t`, rnd.IntN(50) == 0)
			e.Commands = append(e.Commands, entryFromCommandText(t, tm, fmt.Sprint("order-", index, "-", i), reserve).Commands...)
		}
		return e
	}
}

// level6EntryGenerator abandons claims of all kinds, some of them with a sent key, and commits others
// with a plain or a keyed digest. The log rises to that level when it has records of level 5.
func level6EntryGenerator(t *testing.T) func(*rand.Rand, *testMachine) *Entry {
	return func(rnd *rand.Rand, tm *testMachine) *Entry {
		pick := func(s ...string) string { return s[rnd.IntN(len(s))] }
		tm.advanceClock(time.Duration(rnd.Int64N(int64(time.Second))))
		index := tm.m.Index()
		key := fmt.Sprint("order-", index/10)
		r, known := tm.m.Record("default", key)

		text := fmt.Sprintf(`op: OP_RESERVE attempt_id: "%d" caller_epoch: 1 lease_us: 1000000 redrive_for_us: %s sent_key: %q`,
			rnd.Uint32(), pick("0", "60000000", "60000000"), pick("", "", "order 7", "order 8"))
		switch n := rnd.IntN(20); {
		case index == 0 || index == 155:
			text = fmt.Sprint("op: OP_LEVEL level: ", 5+index/155)
		case index == 1:
			text = "op: OP_ENCRYPTION_KEY encryption_key: 1"
		case !known || n < 9:
		case n < 16:
			text = fmt.Sprintf(`op: OP_ABANDON attempt_id: %q generation: %s`,
				pick(r.AttemptID, r.AttemptID, r.AttemptID, "another"), pick("0", "0", "0", "0", "1"))
		case n < 18:
			text = fmt.Sprintf(`op: OP_DOUBT token: %d`, r.Token)
		default:
			text = fmt.Sprintf(`op: OP_COMMIT token: %d outcome_digest: %q has_response: true response: "0123456789" clear_size: 4 encryption_key: 1`,
				r.Token, pick(digestA, "hmac-0000000000000001-AAAAAAAAAAAAAAAAAAAAAA"))
		}
		return entryFromCommandText(t, tm, key, text)
	}
}

// level7EntryGenerator lets outcomes and cancellations outlive their retention under a policy that keeps
// them now and then, and unbinds keys. The log rises to that level when it has records of level 6.
func level7EntryGenerator(t *testing.T) func(*rand.Rand, *testMachine) *Entry {
	return func(rnd *rand.Rand, tm *testMachine) *Entry {
		pick := func(s ...string) string { return s[rnd.IntN(len(s))] }
		tm.advanceClock(time.Duration(rnd.Int64N(int64(3 * time.Second))))
		index := tm.m.Index()
		key := fmt.Sprint("order-", index/10)
		if rnd.IntN(5) == 0 {
			key = fmt.Sprint("order-", rnd.Uint64N(1+index/10))
		}
		r, known := tm.m.Record("default", key)

		text := fmt.Sprintf(`op: OP_RESERVE attempt_id: "%d" caller_epoch: 1 lease_us: 1000000 redrive_for_us: %s operation: %q`,
			rnd.Uint32(), pick("0", "0", "10000000"), pick("pay", "pay", "pay by another card"))
		switch n := rnd.IntN(20); {
		case index == 0 || index == 155:
			text = fmt.Sprint("op: OP_LEVEL level: ", 6+index/155)
		case index == 1:
			text = "op: OP_NAMESPACE_PUT policy {ttl_us: 20000000 retention_us: 20000000 lease_us: 1000000 max_lease_us: 10000000}"
		case index == 156 || index == 400 || index == 500:
			text = fmt.Sprintf("op: OP_NAMESPACE_PUT policy {keep_forever: %t}", index != 400)
		case index%25 == 0:
			text = "op: OP_SWEEP limit: 100"
		case !known && n < 2:
			text = "op: OP_CANCEL"
		case !known || n < 9:
		case n < 15:
			text = fmt.Sprintf(`op: OP_RESOLVE token: %d verdict: VERDICT_NOT_APPLIED all_attempts: %t unbound: %t reason: "declined"`,
				r.Token, rnd.IntN(3) > 0, index > 155 && rnd.IntN(3) > 0)
		default:
			text = fmt.Sprintf(`op: OP_%s token: %d outcome_digest: %q`, pick("COMMIT", "COMMIT", "FAIL", "RELEASE"), r.Token, pick(digestA, digestA, digestB))
		}
		return entryFromCommandText(t, tm, key, text)
	}
}

// level9EntryGenerator keeps, redacts and forgets keys under a retention that grows, with claims of two digest
// versions. The log rises to that level when it has kept keys of level 8.
func level9EntryGenerator(t *testing.T) func(*rand.Rand, *testMachine) *Entry {
	return func(rnd *rand.Rand, tm *testMachine) *Entry {
		tm.advanceClock(time.Duration(rnd.Int64N(int64(3 * time.Second))))
		index := tm.m.Index()
		key, oldKey := fmt.Sprint("order-", index/10), fmt.Sprint("order-", rnd.Uint64N(1+index/10))
		r, known := tm.m.Record("default", key)
		risen := tm.m.Level() == 9

		text := fmt.Sprintf(`op: OP_RESERVE attempt_id: "%d" caller_epoch: 1 lease_us: 1000000 operation: "pay" correlation_id: "trace"`, rnd.Uint32())
		switch n := rnd.IntN(20); {
		case index == 0 || index == 255:
			text = fmt.Sprint("op: OP_LEVEL level: ", 8+index/255)
		case index == 1 || index == 400:
			text = fmt.Sprintf("op: OP_NAMESPACE_PUT policy {ttl_us: %d retention_us: %[1]d keep_forever: true}", 20_000_000+100_000*index)
		case index%25 == 0:
			text = "op: OP_SWEEP limit: 10"
		case risen && index%110 == 0:
			key, text = "", fmt.Sprintf(`op: OP_FORGET before_us: %d from_key: %q limit: 5`, tm.now, oldKey)
		case risen && n == 0:
			key, text = oldKey, "op: OP_FORGET"
		case n == 1:
			key, text = oldKey, `op: OP_REDACT reason: "a name"`
		case !known || n < 9:
			if risen {
				text += fmt.Sprint(" digest_version: ", rnd.IntN(3))
			}
		case n < 12:
			text = fmt.Sprintf(`op: OP_DOUBT token: %d unbound: %t`, r.Token, risen)
		case n < 15:
			text = fmt.Sprintf(`op: OP_RESOLVE token: %d verdict: VERDICT_NOT_APPLIED sure: true reason: "declined"`, r.Token)
		default:
			text = fmt.Sprintf(`op: OP_COMMIT token: %d outcome_digest: "o" has_response: true response: "0123456789"`, r.Token)
		}
		return entryFromCommandText(t, tm, key, text)
	}
}

// entryFromCommandText returns an entry with one command, which is given in protobuf's text format.
func entryFromCommandText(t *testing.T, tm *testMachine, key, text string) *Entry {
	c := new(Command)
	if err := prototext.Unmarshal([]byte(text), c); err != nil {
		t.Fatal(err)
	}
	c.Namespace, c.Key, c.RequestDigest = "default", key, digestA
	return &Entry{TimeUs: int64(tm.now), LeaseTimeUs: int64(tm.leaseTime()), Commands: []*Command{c}}
}
