package httpapi

import (
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

func keyedEdge(t *testing.T, level uint32, keys ...encryption.Key) *edge {
	e := newEdge(t, func(o *Options) { o.Keyring = keyringOf(t, keys...) })
	e.raiseLevel(level)
	return e
}

func (e *edge) raiseLevel(level uint32) {
	e.t.Helper()
	if _, err := e.node.Propose(e.t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: level}}, 0); err != nil {
		e.t.Fatal(err)
	}
}

func TestNoGuessAtAnEncryptedResponseCanBeChecked(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	e := keyedEdge(t, fsm.KeyedDigestLevel, key)
	e.useKey(key)
	seen := map[string]bool{}
	keyed := func(name string) {
		t.Helper()
		digest := e.stored(name).OutcomeDigest
		if !strings.HasPrefix(digest, "hmac-"+key.ID().String()+"-") || seen[digest] {
			t.Errorf("outcome digest of %s = %s, want a unique HMAC under the current encryption key", name, digest)
		}
		seen[digest] = true
	}
	for name, store := range storers {
		store(e, "order-"+name)().ok(200)
		keyed("order-" + name)
	}
	// The digest of a response that is too large to keep would still confirm a guess.
	large := `"` + strings.Repeat("x", fsm.MaxResponseBytes) + `"`
	e.post("commit", `{"key":"order-large","token":"`+e.reserve("order-large", "attempt-0000000001")+`","response":`+large+`}`).ok(200)
	keyed("order-large")
}

func TestARepeatSucceedsWhateverFormTheDigestHas(t *testing.T) {
	t.Parallel()
	first, second := encryption.NewKey(), encryption.NewKey()
	for name, store := range storers {
		if name == "import" { // it compares only verdicts, and no token can follow it
			continue
		}
		for _, wasEncrypted := range []bool{false, true} {
			e := keyedEdge(t, fsm.KeyedDigestLevel, first, second)
			if wasEncrypted {
				e.useKey(first)
			}
			send := store(e, "order-0001")
			send().ok(200)
			if name == "import-of-a-claim" { // the holder comes late
				send = func() *got {
					return e.post("commit", "{"+settling("order-0001", idem.FormatToken(e.stored("order-0001").Token))+"}")
				}
			}
			before := send().ok(200)
			e.useKey(second)
			if after := send().ok(200); after.raw != before.raw {
				t.Errorf("%s, encrypted %t: a repeat gets\n%s\nwant the same after a key rotation, got\n%s", name, wasEncrypted, before.raw, after.raw)
			}
		}
	}
}

func TestAnotherOutcomeIsStillRefusedAfterARotation(t *testing.T) {
	t.Parallel()
	first, second := encryption.NewKey(), encryption.NewKey()
	e := keyedEdge(t, fsm.KeyedDigestLevel, first, second)
	e.useKey(first)
	same := settling("order-0001", e.reserve("order-0001", "attempt-0000000001"))
	e.post("commit", "{"+same+"}").ok(200)
	e.useKey(second)
	e.post("resolve", `{"verdict":"committed","reason":"looked","actor":"ann",`+same+"}").ok(200)
	for what, g := range map[string]*got{
		"another response": e.post("commit", "{"+strings.Replace(same, "4242-4242", "4242-4243", 1)+"}"),
		"no response":      e.post("commit", "{"+same[:strings.Index(same, `,"response"`)]+"}"),
		"another verdict":  e.post("fail", `{"errorCode":"declined",`+same+"}"),
		"without the key":  edgeBeside(t, e, second).post("commit", "{"+same+"}"),
	} {
		if !strings.Contains(g.ok(409).raw, string(idem.CodeAlreadySettled)) {
			t.Errorf("settling again after a key rotation (%s) = %s, want idempotency_already_settled", what, g.raw)
		}
		if strings.Contains(g.raw, "lacks the encryption key "+first.ID().String()) != (what == "without the key") {
			t.Errorf("%s: the refusal names the wrong cause: %s", what, g.raw)
		}
	}
}

func TestDigestsAreKeyedFromTheirLevelOn(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	e := keyedEdge(t, fsm.KeyedDigestLevel-1, key)
	e.useKey(key)
	body := `{"key":"order-0001","token":"` + e.reserve("order-0001", "attempt-0000000001") + `","response":7}`
	e.post("commit", body).ok(200)
	plain, _ := idem.OutcomeDigest(kindCommitted, "", jsontext.Value("7"), true)
	if got := e.stored("order-0001").OutcomeDigest; got != plain {
		t.Errorf("outcome digest below KeyedDigestLevel = %s, want the plain %s, which old nodes can compare", got, plain)
	}
	e.raiseLevel(fsm.KeyedDigestLevel)
	e.post("commit", body).ok(200)

	// A node that has not applied the new level yet would send this.
	behind := &fsm.Command{HasResponse: true, Response: []byte{1}, EncryptionKey: uint64(key.ID()), OutcomeDigest: plain}
	e.node.set(func() {
		if e.node.machine.Outdated(fsm.Basis{}, behind) == "" {
			t.Error("a plain digest of an encrypted response is not refused as outdated at KeyedDigestLevel")
		}
	})
}
