package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

const cardResponse = `{"card":"4242-4242","password":"hunter2"}`

func newTestKeyring(t *testing.T, keys ...encryption.Key) *encryption.Keyring {
	t.Helper()
	var text []byte
	for _, k := range keys {
		text = append(text, k.Line(time.Time{})...)
	}
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	ring, err := encryption.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

// startSecondServerWithKeyring returns another server for the state of ts, with keys of its own.
func startSecondServerWithKeyring(t *testing.T, ts *testServer, keys ...encryption.Key) *testServer {
	other := startTestServer(t, func(o *Options) { o.Node, o.Keyring = ts.node, newTestKeyring(t, keys...) })
	other.node = ts.node
	return other
}

func (ts *testServer) activateEncryptionKey(k encryption.Key) {
	ts.t.Helper()
	if _, err := ts.node.Propose(context.Background(), []*fsm.Command{{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: uint64(k.ID())}}, 0); err != nil {
		ts.t.Error(err)
	}
}

func (ts *testServer) storedRecord(key string) (r *fsm.Record) {
	ts.node.withLock(func() { r, _ = ts.node.machine.Record("default", key) })
	return r
}

func jsonMembersWithCardResponse(key, token string) string {
	return `"key":"` + key + `","token":"` + token + `","response":` + cardResponse
}

// waysToStoreResponse are the ways to store cardResponse. Each returns the function that makes the last call.
var waysToStoreResponse = map[string]func(e *testServer, key string) func() *testResponse{
	"commit": func(e *testServer, key string) func() *testResponse {
		body := "{" + jsonMembersWithCardResponse(key, e.reserveKey(key, "attempt-0000000001")) + "}"
		return func() *testResponse { return e.postOp("commit", body) }
	},
	"fail": func(e *testServer, key string) func() *testResponse {
		body := `{"errorCode":"declined",` + jsonMembersWithCardResponse(key, e.reserveKey(key, "attempt-0000000001")) + "}"
		return func() *testResponse { return e.postOp("fail", body) }
	},
	"resolve": func(e *testServer, key string) func() *testResponse {
		body := `{"verdict":"failed","reason":"looked","actor":"ann",` +
			jsonMembersWithCardResponse(key, e.reserveKey(key, "attempt-0000000001")) + "}"
		e.node.advanceClock(time.Minute)
		return func() *testResponse { return e.postOp("resolve", body) }
	},
	"batch": func(e *testServer, key string) func() *testResponse {
		body := `{"operations":[{"op":"commit",` +
			jsonMembersWithCardResponse(key, e.reserveKey(key, "attempt-0000000001")) + "}]}"
		return func() *testResponse { return e.postOp("batch", body) }
	},
	"import": holdNamespaceAndReturnImportFunc,
	"import-of-a-claim": func(e *testServer, key string) func() *testResponse {
		e.reserveKey(key, "attempt-0000000001")
		e.node.advanceClock(time.Minute)
		return holdNamespaceAndReturnImportFunc(e, key)
	},
}

func holdNamespaceAndReturnImportFunc(ts *testServer, key string) func() *testResponse {
	ts.postOp("hold", `{"reason":"import"}`).wantStatus(200)
	return func() *testResponse {
		defer ts.postOp("open", `{"reason":"done"}`)
		return ts.postOp("settle",
			`{"reason":"import","outcomes":[{"key":"`+key+`","verdict":"committed","response":`+cardResponse+`}]}`)
	}
}

func TestCallersCannotTellThatResponsesAreEncrypted(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	for name, store := range waysToStoreResponse {
		var responses [2][]string
		for i, on := range []bool{false, true} {
			ts := startTestServer(t, func(o *Options) { o.Keyring = newTestKeyring(t, key) })
			if on {
				ts.activateEncryptionKey(key)
			}

			last := store(ts, "order-0001")
			for _, resp := range []*testResponse{
				last().wantStatus(200),
				ts.postOp("reserve", `{"key":"order-0001"}`).wantStatus(200),
				ts.postOp("batch", `{"operations":[{"op":"reserve","key":"order-0001"}]}`).wantStatus(200),
				ts.postOp("commit",
					`{"key":"order-0001","token":"`+idem.FormatToken(max(1, ts.storedRecord("order-0001").Token))+`"}`),
				ts.request("GET", "/v1/namespaces/default/records/order-0001", "").wantStatus(200),
				ts.request("GET", "/v1/namespaces/default/records", "").wantStatus(200),
				ts.request("GET", "/v1/find?key=order-0001", "").wantStatus(200),
			} {
				responses[i] = append(responses[i], resp.raw)
			}

			r := ts.storedRecord("order-0001")
			if bytes.Contains(r.Response, []byte("4242-4242")) == on || (r.Redacted == nil) != on {
				t.Errorf("%s with encryption %t stores %q and the pointers %q, want them readable only if it is off",
					name, on, r.Response, r.Redacted)
			}
		}

		if !slices.Equal(responses[0], responses[1]) || !strings.Contains(responses[1][1], `"redacted":["/password"]`) {
			t.Errorf("%s: want equal responses with /password redacted; without encryption:\n%s\nwith it:\n%s",
				name, responses[0], responses[1])
		}
	}
}

// batchSplittingStaleFollower refuses outdated commands one by one, as a leader does.
type batchSplittingStaleFollower struct{ staleFollower }

func (n *batchSplittingStaleFollower) ProposeForCaller(ctx context.Context, basis fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	n.applyPendingChange()
	all := &fsm.Decision{}
	for _, c := range cmds {
		d, err := n.staleFollower.ProposeForCaller(ctx, basis, []*fsm.Command{c}, o)
		if err != nil {
			return nil, err
		}
		d.Results = append(all.Results, d.Results...)
		all = d
	}
	return all, nil
}

func TestResponseIsReencryptedIfTheKeyRotatesDuringTheCall(t *testing.T) {
	t.Parallel()
	keys := []encryption.Key{encryption.NewKey(), encryption.NewKey()}
	for name, store := range waysToStoreResponse {
		n := &batchSplittingStaleFollower{staleFollower{fakeNode: newFakeNode()}}
		ts := startTestServer(t, func(o *Options) { o.Node, o.Keyring = n, newTestKeyring(t, keys...) })
		ts.node = n.fakeNode
		for i, next := range keys { // it is turned on, and then rotated
			key := fmt.Sprint("order-000", i)
			last := store(ts, key)
			n.setPendingChange(func() { ts.activateEncryptionKey(next) })
			resp := last().wantStatus(200)
			if r := ts.storedRecord(key); r == nil || r.EncryptionKey != uint64(next.ID()) ||
				strings.Contains(resp.raw, "unavailable") {
				t.Fatalf("%s during a key change stores %+v and returns %s, want success under the new key",
					name, r, resp.raw)
			}
			if replay := ts.postOp("reserve", `{"key":"`+key+`"}`).wantStatus(200); replay.stringAt("record", "response", "card") != "4242-4242" {
				t.Errorf("replay after %s during a key change = %s, want the decrypted response", name, replay.raw)
			}
		}
	}
}

// A batch has one index and one time, so it must not be decided in two entries.
func TestBatchStaysOneLogEntryWhenTheEncryptionKeyChanges(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	for query, second := range map[string]string{"": `{"status":503,`, "?joined=all": `{"status":307,"body":{"again":"alone"}}`} {
		n := &batchSplittingStaleFollower{staleFollower{fakeNode: newFakeNode()}}
		ts := startTestServer(t, func(o *Options) { o.Node, o.Keyring = n, newTestKeyring(t, key) })
		ts.node = n.fakeNode
		commit := jsonMembersWithCardResponse("order-0001", ts.reserveKey("order-0001", "attempt-0000000001"))
		n.setPendingChange(func() { ts.activateEncryptionKey(key) })
		resp := ts.postOp("batch"+query,
			`{"operations":[{"op":"reserve","key":"order-0002"},{"op":"commit",`+commit+"}]}").wantStatus(200)
		if !strings.Contains(resp.raw, `[{"status":201,`) || !strings.Contains(resp.raw, second) ||
			ts.storedRecord("order-0001").Settled() {
			t.Errorf("batch%s during a key change = %s, want a grant, and the commit not applied, with %s",
				query, resp.raw, second)
		}
		ts.postOp("commit", "{"+commit+"}").wantStatus(200)
	}
}

func TestNodeWithoutTheEncryptionKeyRefusesOutcomesWithAResponse(t *testing.T) {
	t.Parallel()
	for name, store := range waysToStoreResponse {
		ts := startTestServer(t)
		ts.activateEncryptionKey(encryption.NewKey())
		resp := store(ts, "order-0001")()
		if r := ts.storedRecord("order-0001"); r != nil && r.Settled() ||
			!strings.Contains(resp.raw, `"code":"idempotency_unavailable"`) ||
			!strings.Contains(resp.raw, `"applied":"no"`) {
			t.Errorf("%s without the current key stores %+v and returns %s, want unavailable and nothing applied",
				name, r, resp.raw)
		}
	}
	ts := startTestServer(t)
	token := ts.reserveKey("order-0001", "attempt-0000000001")
	ts.activateEncryptionKey(encryption.NewKey())
	ts.node.advanceClock(time.Minute)
	ts.postOp("resolve", `{"key":"order-0001","token":"`+token+`","verdict":"committed","reason":"looked","actor":"ann"}`).wantStatus(200)
}

// assertVerdictButNoResponse checks that the server shows the verdict of a key, but not its response.
func (ts *testServer) assertVerdictButNoResponse(key, verdict string, id encryption.ID) {
	ts.t.Helper()
	duplicate := ts.postOp("reserve", `{"key":"`+key+`"}`).wantProblem(409, idem.CodeDuplicate).wantDetail(id.String())
	batch := ts.postOp("batch", `{"operations":[{"op":"reserve","key":"`+key+`"}]}`).wantStatus(200)
	record := ts.request("GET", "/v1/namespaces/default/records/"+key, "").wantStatus(200)
	list := ts.request("GET", "/v1/namespaces/default/records?prefix="+key, "").wantStatus(200)
	if duplicate.stringAt("verdict") != verdict || !strings.Contains(batch.raw, `"status":409`) ||
		record.stringAt("status") != verdict ||
		record.valueAt("responseOmitted") != true ||
		!strings.Contains(record.stringAt("responseUnreadable"), id.String()) {
		ts.t.Errorf("unreadable response: reserve, batch and GET give\n%s\n%s\n%s\nwant only the verdict %s and key id %s",
			duplicate.raw, batch.raw, record.raw, verdict, id)
	}
	for _, resp := range []*testResponse{duplicate, batch, record, list, ts.request("GET", "/v1/find?key="+key, "").wantStatus(200)} {
		if strings.Contains(resp.raw, `"response":`) || !strings.Contains(resp.raw, verdict) {
			ts.t.Errorf("%s = %s, want the verdict %s without the unreadable response", resp.request, resp.raw, verdict)
		}
	}
}

func TestLostEncryptionKeyHidesTheResponseButNotTheVerdict(t *testing.T) {
	t.Parallel()
	lost, current := encryption.NewKey(), encryption.NewKey()
	ts := startTestServer(t, func(o *Options) { o.Keyring = newTestKeyring(t, lost) })
	ts.activateEncryptionKey(lost)
	waysToStoreResponse["commit"](ts, "order-0001")().wantStatus(200)
	waysToStoreResponse["fail"](ts, "order-0002")().wantStatus(200)
	ts.activateEncryptionKey(current)
	other := startSecondServerWithKeyring(t, ts, current)
	other.assertVerdictButNoResponse("order-0001", "committed", lost.ID())
	other.assertVerdictButNoResponse("order-0002", "failed", lost.ID())
	token := idem.FormatToken(ts.storedRecord("order-0001").Token)
	// A repeat of a write that was applied.
	other.postOp("commit", "{"+jsonMembersWithCardResponse("order-0001", token)+"}").wantStatus(200)
	other.postOp("commit", `{"key":"order-0001","token":"`+token+`"}`).wantProblem(409, idem.CodeAlreadySettled)
}

func TestAChangedOrMovedCiphertextIsNeverReplayed(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	for name, damage := range map[string]func(ts *testServer, c *fsm.Command){
		"a changed bit": func(_ *testServer, c *fsm.Command) { c.Response[len(c.Response)-20] ^= 1 },
		"truncated":     func(_ *testServer, c *fsm.Command) { c.Response = c.Response[:10] },
		"of another key": func(ts *testServer,
			c *fsm.Command,
		) {
			c.Response = ts.storedRecord("order-0002").Response
		},
		"of another import": func(ts *testServer,
			c *fsm.Command,
		) {
			c.Response = ts.storedRecord("order-0003").Response
		},
		"another verdict": func(_ *testServer, c *fsm.Command) { c.Op = fsmpb.Op_OP_FAIL },
		"of another attempt": func(ts *testServer, c *fsm.Command) {
			ts.postOp("release", `{"key":"order-0001","token":"`+idem.FormatToken(c.Token)+`"}`).wantStatus(200)
			ts.reserveKey("order-0001", "attempt-0000000002")
			c.Token = ts.storedRecord("order-0001").Token
		},
	} {
		t.Run(name, func(t *testing.T) {
			ts := startTestServer(t, func(o *Options) { o.Keyring = newTestKeyring(t, key) })
			ts.activateEncryptionKey(key)
			waysToStoreResponse["commit"](ts, "order-0002")().wantStatus(200)
			holdNamespaceAndReturnImportFunc(ts, "order-0003")().wantStatus(200)

			// A refused commit has encrypted its response like any other.
			ts.postOp("commit",
				`{"expectedVersion":9,`+jsonMembersWithCardResponse("order-0001",
					ts.reserveKey("order-0001", "attempt-0000000001"))+"}").wantProblem(412, idem.CodeStaleVersion)
			var c *fsm.Command
			ts.node.withLock(func() { c = ts.node.decided[len(ts.node.decided)-1] })
			c.ExpectedVersion = 0
			damage(ts, c)
			d, err := ts.node.Propose(t.Context(), []*fsm.Command{c}, 0)
			if err != nil || !d.Results[0].Changed {
				t.Fatalf("proposing the damaged ciphertext = %+v, %v, want it stored", d, err)
			}

			ts.assertVerdictButNoResponse("order-0001", statusNames[d.Results[0].Record.Status], key.ID())
			if logs := ts.logs.String(); !strings.Contains(logs, "a stored response is damaged") ||
				strings.Contains(logs, "4242-4242") {
				t.Errorf("log = %s, want a report of the damaged response without its content", logs)
			}
		})
	}
}

// Imports have no fencing token, so only their names keep their ciphertexts apart.
func TestImportedCiphertextDecryptsOnlyUnderItsNamespaceAndKey(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	ts := startTestServer(t, func(o *Options) { o.Keyring = newTestKeyring(t, key) })
	ts.activateEncryptionKey(key)
	holdNamespaceAndReturnImportFunc(ts, "order-0001")().wantStatus(200)
	for want, r := range map[string]fsm.Record{
		"":          {Namespace: "default", Key: "order-0001"},
		"key":       {Namespace: "default", Key: "order-0002"},
		"namespace": {Namespace: "other", Key: "order-0001"},
	} {
		moved := *ts.storedRecord("order-0001")
		moved.Namespace, moved.Key = r.Namespace, r.Key
		if _, err := ts.srv.decrypter.decrypt(&moved); (err == nil) != (want == "") {
			t.Errorf("decrypting an import with a changed %q: error = %v, want failure = %t", want, err, want != "")
		}
	}
}
