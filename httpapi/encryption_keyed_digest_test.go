package httpapi

import (
	"encoding/json/jsontext"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

func startServerWithKeyring(t *testing.T, level uint32, keys ...encryption.Key) *testServer {
	ts := startTestServer(t, func(o *Options) { o.Keyring = newTestKeyring(t, keys...) })
	ts.raiseFeatureLevel(level)
	return ts
}

func (ts *testServer) raiseFeatureLevel(level uint32) {
	ts.t.Helper()
	if _, err := ts.node.Propose(ts.t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: level}}, 0); err != nil {
		ts.t.Fatal(err)
	}
}

func TestEncryptedResponsesHaveUniqueKeyedDigests(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	ts := startServerWithKeyring(t, fsm.KeyedDigestLevel, key)
	ts.activateEncryptionKey(key)
	seen := map[string]bool{}
	keyed := func(name string) {
		t.Helper()
		digest := ts.storedRecord(name).OutcomeDigest
		if !strings.HasPrefix(digest, "hmac-"+key.ID().String()+"-") || seen[digest] {
			t.Errorf("outcome digest of %s = %s, want a unique HMAC under the current encryption key", name, digest)
		}
		seen[digest] = true
	}
	for name, store := range waysToStoreResponse {
		store(ts, "order-"+name)().wantStatus(200)
		keyed("order-" + name)
	}
	// The digest of a response that is too large to keep would still confirm a guess.
	large := `"` + strings.Repeat("x", fsm.MaxResponseBytes) + `"`
	ts.postOp("commit", `{"key":"order-large","token":"`+ts.reserveKey("order-large", "attempt-0000000001")+
		`","response":`+large+`}`).wantStatus(200)
	keyed("order-large")
}

func TestRepeatedOutcomeSucceedsAfterAnEncryptionKeyRotation(t *testing.T) {
	t.Parallel()
	first, second := encryption.NewKey(), encryption.NewKey()
	for name, store := range waysToStoreResponse {
		if name == "import" { // it compares only verdicts, and no token can follow it
			continue
		}
		for _, wasEncrypted := range []bool{false, true} {
			ts := startServerWithKeyring(t, fsm.KeyedDigestLevel, first, second)
			if wasEncrypted {
				ts.activateEncryptionKey(first)
			}
			send := store(ts, "order-0001")
			send().wantStatus(200)
			if name == "import-of-a-claim" { // the holder comes late
				send = func() *testResponse {
					return ts.postOp("commit",
						"{"+jsonMembersWithCardResponse("order-0001", idem.FormatToken(ts.storedRecord("order-0001").Token))+"}")
				}
			}
			before := send().wantStatus(200)
			ts.activateEncryptionKey(second)
			if after := send().wantStatus(200); after.raw != before.raw {
				t.Errorf("%s, encrypted %t: a repeat gets\n%s\nwant the same after a key rotation, got\n%s",
					name, wasEncrypted, before.raw, after.raw)
			}
		}
	}
}

func TestDifferentOutcomeIsRefusedAfterAnEncryptionKeyRotation(t *testing.T) {
	t.Parallel()
	first, second := encryption.NewKey(), encryption.NewKey()
	ts := startServerWithKeyring(t, fsm.KeyedDigestLevel, first, second)
	ts.activateEncryptionKey(first)
	same := jsonMembersWithCardResponse("order-0001", ts.reserveKey("order-0001", "attempt-0000000001"))
	ts.postOp("commit", "{"+same+"}").wantStatus(200)
	ts.activateEncryptionKey(second)
	ts.postOp("resolve", `{"verdict":"committed","reason":"looked","actor":"ann",`+same+"}").wantStatus(200)
	for what, resp := range map[string]*testResponse{
		"another response": ts.postOp("commit", "{"+strings.Replace(same, "4242-4242", "4242-4243", 1)+"}"),
		"no response":      ts.postOp("commit", "{"+same[:strings.Index(same, `,"response"`)]+"}"),
		"another verdict":  ts.postOp("fail", `{"errorCode":"declined",`+same+"}"),
		"without the key":  startSecondServerWithKeyring(t, ts, second).postOp("commit", "{"+same+"}"),
	} {
		if !strings.Contains(resp.wantStatus(409).raw, string(idem.CodeAlreadySettled)) {
			t.Errorf("settling again after a key rotation (%s) = %s, want idempotency_already_settled", what, resp.raw)
		}
		if strings.Contains(resp.raw, "lacks the encryption key "+first.ID().String()) != (what == "without the key") {
			t.Errorf("%s: the refusal names the wrong cause: %s", what, resp.raw)
		}
	}
}

func TestKeyedDigestsStartAtTheirFeatureLevel(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	ts := startServerWithKeyring(t, fsm.KeyedDigestLevel-1, key)
	ts.activateEncryptionKey(key)
	body := `{"key":"order-0001","token":"` + ts.reserveKey("order-0001", "attempt-0000000001") + `","response":7}`
	ts.postOp("commit", body).wantStatus(200)
	plain, _ := idem.OutcomeDigest(kindCommitted, "", jsontext.Value("7"), true)
	if got := ts.storedRecord("order-0001").OutcomeDigest; got != plain {
		t.Errorf("outcome digest below KeyedDigestLevel = %s, want the plain %s, which old nodes can compare",
			got, plain)
	}
	ts.raiseFeatureLevel(fsm.KeyedDigestLevel)
	ts.postOp("commit", body).wantStatus(200)

	// A node that has not applied the new level yet would send this.
	behind := &fsm.Command{HasResponse: true, Response: []byte{1}, EncryptionKey: uint64(key.ID()), OutcomeDigest: plain}
	ts.node.withLock(func() {
		if ts.node.machine.Outdated(fsm.Basis{}, behind) == "" {
			t.Error("a plain digest of an encrypted response is not refused as outdated at KeyedDigestLevel")
		}
	})
}
