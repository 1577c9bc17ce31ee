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

func keyringOf(t *testing.T, keys ...encryption.Key) *encryption.Keyring {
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

// edgeBeside returns another server for the state of e, with keys of its own.
func edgeBeside(t *testing.T, e *edge, keys ...encryption.Key) *edge {
	other := newEdge(t, func(o *Options) { o.Node, o.Keyring = e.node, keyringOf(t, keys...) })
	other.node = e.node
	return other
}

func (e *edge) useKey(k encryption.Key) {
	e.t.Helper()
	if _, err := e.node.Propose(context.Background(), []*fsm.Command{{Op: fsmpb.Op_OP_ENCRYPTION_KEY, EncryptionKey: uint64(k.ID())}}, 0); err != nil {
		e.t.Error(err)
	}
}

func (e *edge) stored(key string) (r *fsm.Record) {
	e.node.set(func() { r, _ = e.node.machine.Record("default", key) })
	return r
}

func settling(key, token string) string {
	return `"key":"` + key + `","token":"` + token + `","response":` + cardResponse
}

// storers are the ways to store cardResponse. Each returns the function that makes the last call.
var storers = map[string]func(e *edge, key string) func() *got{
	"commit": func(e *edge, key string) func() *got {
		body := "{" + settling(key, e.reserve(key, "attempt-0000000001")) + "}"
		return func() *got { return e.post("commit", body) }
	},
	"fail": func(e *edge, key string) func() *got {
		body := `{"errorCode":"declined",` + settling(key, e.reserve(key, "attempt-0000000001")) + "}"
		return func() *got { return e.post("fail", body) }
	},
	"resolve": func(e *edge, key string) func() *got {
		body := `{"verdict":"failed","reason":"looked","actor":"ann",` + settling(key, e.reserve(key, "attempt-0000000001")) + "}"
		e.node.advance(time.Minute)
		return func() *got { return e.post("resolve", body) }
	},
	"batch": func(e *edge, key string) func() *got {
		body := `{"operations":[{"op":"commit",` + settling(key, e.reserve(key, "attempt-0000000001")) + "}]}"
		return func() *got { return e.post("batch", body) }
	},
	"import": importing,
	"import-of-a-claim": func(e *edge, key string) func() *got {
		e.reserve(key, "attempt-0000000001")
		e.node.advance(time.Minute)
		return importing(e, key)
	},
}

func importing(e *edge, key string) func() *got {
	e.post("hold", `{"reason":"import"}`).ok(200)
	return func() *got {
		defer e.post("open", `{"reason":"done"}`)
		return e.post("settle", `{"reason":"import","outcomes":[{"key":"`+key+`","verdict":"committed","response":`+cardResponse+`}]}`)
	}
}

func TestCallersCannotTellThatResponsesAreEncrypted(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	for name, store := range storers {
		var answers [2][]string
		for i, on := range []bool{false, true} {
			e := newEdge(t, func(o *Options) { o.Keyring = keyringOf(t, key) })
			if on {
				e.useKey(key)
			}

			last := store(e, "order-0001")
			for _, g := range []*got{
				last().ok(200),
				e.post("reserve", `{"key":"order-0001"}`).ok(200),
				e.post("batch", `{"operations":[{"op":"reserve","key":"order-0001"}]}`).ok(200),
				e.post("commit", `{"key":"order-0001","token":"`+idem.FormatToken(max(1, e.stored("order-0001").Token))+`"}`),
				e.do("GET", "/v1/namespaces/default/records/order-0001", "").ok(200),
				e.do("GET", "/v1/namespaces/default/records", "").ok(200),
				e.do("GET", "/v1/find?key=order-0001", "").ok(200),
			} {
				answers[i] = append(answers[i], g.raw)
			}

			r := e.stored("order-0001")
			if bytes.Contains(r.Response, []byte("4242-4242")) == on || (r.Redacted == nil) != on {
				t.Errorf("%s with encryption %t stores %q and the pointers %q, want them readable only if it is off", name, on, r.Response, r.Redacted)
			}
		}

		if !slices.Equal(answers[0], answers[1]) || !strings.Contains(answers[1][1], `"redacted":["/password"]`) {
			t.Errorf("%s: want equal responses with /password redacted; without encryption:\n%s\nwith it:\n%s", name, answers[0], answers[1])
		}
	}
}

// leaderBehind refuses outdated commands one by one, as a leader does.
type leaderBehind struct{ follower }

func (n *leaderBehind) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	n.learn()
	all := &fsm.Decision{}
	for _, c := range cmds {
		d, err := n.follower.Propose(ctx, []*fsm.Command{c}, wait)
		if err != nil {
			return nil, err
		}
		d.Results = append(all.Results, d.Results...)
		all = d
	}
	return all, nil
}

func TestAResponseIsEncryptedAgainWhenTheKeyHasChanged(t *testing.T) {
	t.Parallel()
	keys := []encryption.Key{encryption.NewKey(), encryption.NewKey()}
	for name, store := range storers {
		n := &leaderBehind{follower{fakeNode: newFakeNode()}}
		e := newEdge(t, func(o *Options) { o.Node, o.Keyring = n, keyringOf(t, keys...) })
		e.node = n.fakeNode
		for i, next := range keys { // it is turned on, and then rotated
			key := fmt.Sprint("order-000", i)
			last := store(e, key)
			n.before(func() { e.useKey(next) })
			g := last().ok(200)
			if r := e.stored(key); r == nil || r.EncryptionKey != uint64(next.ID()) || strings.Contains(g.raw, "unavailable") {
				t.Fatalf("%s during a key change stores %+v and returns %s, want success under the new key", name, r, g.raw)
			}
			if replay := e.post("reserve", `{"key":"`+key+`"}`).ok(200); replay.str("record", "response", "card") != "4242-4242" {
				t.Errorf("replay after %s during a key change = %s, want the decrypted response", name, replay.raw)
			}
		}
	}
}

// A batch has one index and one time, so it must not be decided in two entries.
func TestABatchUnderAnOldKeyStaysOneEntry(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	for query, second := range map[string]string{"": `{"status":503,`, "?joined=all": `{"status":307,"body":{"again":"alone"}}`} {
		n := &leaderBehind{follower{fakeNode: newFakeNode()}}
		e := newEdge(t, func(o *Options) { o.Node, o.Keyring = n, keyringOf(t, key) })
		e.node = n.fakeNode
		commit := settling("order-0001", e.reserve("order-0001", "attempt-0000000001"))
		n.before(func() { e.useKey(key) })
		g := e.post("batch"+query, `{"operations":[{"op":"reserve","key":"order-0002"},{"op":"commit",`+commit+"}]}").ok(200)
		if !strings.Contains(g.raw, `[{"status":201,`) || !strings.Contains(g.raw, second) || e.stored("order-0001").Settled() {
			t.Errorf("batch%s during a key change = %s, want a grant, and the commit not applied, with %s", query, g.raw, second)
		}
		e.post("commit", "{"+commit+"}").ok(200)
	}
}

func TestANodeWithoutTheCurrentKeyRecordsNoResponse(t *testing.T) {
	t.Parallel()
	for name, store := range storers {
		e := newEdge(t)
		e.useKey(encryption.NewKey())
		g := store(e, "order-0001")()
		if r := e.stored("order-0001"); r != nil && r.Settled() || !strings.Contains(g.raw, `"code":"idempotency_unavailable"`) || !strings.Contains(g.raw, `"applied":"no"`) {
			t.Errorf("%s without the current key stores %+v and returns %s, want unavailable and nothing applied", name, r, g.raw)
		}
	}
	e := newEdge(t)
	token := e.reserve("order-0001", "attempt-0000000001")
	e.useKey(encryption.NewKey())
	e.node.advance(time.Minute)
	e.post("resolve", `{"key":"order-0001","token":"`+token+`","verdict":"committed","reason":"looked","actor":"ann"}`).ok(200)
}

// withholds checks that the server shows the verdict of a key, but not its response.
func (e *edge) withholds(key, verdict string, id encryption.ID) {
	e.t.Helper()
	duplicate := e.post("reserve", `{"key":"`+key+`"}`).problem(409, idem.CodeDuplicate).says(id.String())
	batch := e.post("batch", `{"operations":[{"op":"reserve","key":"`+key+`"}]}`).ok(200)
	record := e.do("GET", "/v1/namespaces/default/records/"+key, "").ok(200)
	list := e.do("GET", "/v1/namespaces/default/records?prefix="+key, "").ok(200)
	if duplicate.str("verdict") != verdict || !strings.Contains(batch.raw, `"status":409`) || record.str("status") != verdict ||
		record.at("responseOmitted") != true || !strings.Contains(record.str("responseUnreadable"), id.String()) {
		e.t.Errorf("unreadable response: reserve, batch and GET give\n%s\n%s\n%s\nwant only the verdict %s and key id %s", duplicate.raw, batch.raw, record.raw, verdict, id)
	}
	for _, g := range []*got{duplicate, batch, record, list, e.do("GET", "/v1/find?key="+key, "").ok(200)} {
		if strings.Contains(g.raw, `"response":`) || !strings.Contains(g.raw, verdict) {
			e.t.Errorf("%s = %s, want the verdict %s without the unreadable response", g.request, g.raw, verdict)
		}
	}
}

func TestAMissingKeyCostsTheResponseAndNotTheVerdict(t *testing.T) {
	t.Parallel()
	lost, current := encryption.NewKey(), encryption.NewKey()
	e := newEdge(t, func(o *Options) { o.Keyring = keyringOf(t, lost) })
	e.useKey(lost)
	storers["commit"](e, "order-0001")().ok(200)
	storers["fail"](e, "order-0002")().ok(200)
	e.useKey(current)
	other := edgeBeside(t, e, current)
	other.withholds("order-0001", "committed", lost.ID())
	other.withholds("order-0002", "failed", lost.ID())
	token := idem.FormatToken(e.stored("order-0001").Token)
	other.post("commit", "{"+settling("order-0001", token)+"}").ok(200) // a repeat of a write that was applied
	other.post("commit", `{"key":"order-0001","token":"`+token+`"}`).problem(409, idem.CodeAlreadySettled)
}

func TestAChangedOrMovedCiphertextIsNeverReplayed(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	for name, damage := range map[string]func(e *edge, c *fsm.Command){
		"a changed bit":     func(_ *edge, c *fsm.Command) { c.Response[len(c.Response)-20] ^= 1 },
		"truncated":         func(_ *edge, c *fsm.Command) { c.Response = c.Response[:10] },
		"of another key":    func(e *edge, c *fsm.Command) { c.Response = e.stored("order-0002").Response },
		"of another import": func(e *edge, c *fsm.Command) { c.Response = e.stored("order-0003").Response },
		"another verdict":   func(_ *edge, c *fsm.Command) { c.Op = fsmpb.Op_OP_FAIL },
		"of another attempt": func(e *edge, c *fsm.Command) {
			e.post("release", `{"key":"order-0001","token":"`+idem.FormatToken(c.Token)+`"}`).ok(200)
			e.reserve("order-0001", "attempt-0000000002")
			c.Token = e.stored("order-0001").Token
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEdge(t, func(o *Options) { o.Keyring = keyringOf(t, key) })
			e.useKey(key)
			storers["commit"](e, "order-0002")().ok(200)
			importing(e, "order-0003")().ok(200)

			// A refused commit has encrypted its response like any other.
			e.post("commit", `{"expectedVersion":9,`+settling("order-0001", e.reserve("order-0001", "attempt-0000000001"))+"}").problem(412, idem.CodeStaleVersion)
			var c *fsm.Command
			e.node.set(func() { c = e.node.decided[len(e.node.decided)-1] })
			c.ExpectedVersion = 0
			damage(e, c)
			d, err := e.node.Propose(t.Context(), []*fsm.Command{c}, 0)
			if err != nil || !d.Results[0].Changed {
				t.Fatalf("proposing the damaged ciphertext = %+v, %v, want it stored", d, err)
			}

			e.withholds("order-0001", statusNames[d.Results[0].Record.Status], key.ID())
			if logs := e.logs.String(); !strings.Contains(logs, "a stored response is damaged") || strings.Contains(logs, "4242-4242") {
				t.Errorf("log = %s, want a report of the damaged response without its content", logs)
			}
		})
	}
}

// Imports have no fencing token, so only their names keep their ciphertexts apart.
func TestAnImportedCiphertextBelongsToItsNamespaceAndKey(t *testing.T) {
	t.Parallel()
	key := encryption.NewKey()
	e := newEdge(t, func(o *Options) { o.Keyring = keyringOf(t, key) })
	e.useKey(key)
	importing(e, "order-0001")().ok(200)
	for want, r := range map[string]fsm.Record{
		"":          {Namespace: "default", Key: "order-0001"},
		"key":       {Namespace: "default", Key: "order-0002"},
		"namespace": {Namespace: "other", Key: "order-0001"},
	} {
		moved := *e.stored("order-0001")
		moved.Namespace, moved.Key = r.Namespace, r.Key
		if _, err := e.srv.decrypter.decrypt(&moved); (err == nil) != (want == "") {
			t.Errorf("decrypting an import with a changed %q: error = %v, want failure = %t", want, err, want != "")
		}
	}
}

func TestAKeyBecomesCurrentOnlyIfTheNodesHaveIt(t *testing.T) {
	t.Parallel()
	const id = "96a3e8e28f7fdc6b"
	has, lacks := idem.NodeStatus{ID: "has", Voter: true, EncryptionKeys: id}, idem.NodeStatus{ID: "lacks", Voter: true}
	down, invited := idem.NodeStatus{ID: "down", Voter: true, Role: "unreachable"}, idem.NodeStatus{ID: "new", Role: "invited"}
	learner := func(n idem.NodeStatus) idem.NodeStatus { n.Voter = false; return n }

	for _, c := range []struct {
		nodes   []idem.NodeStatus
		force   bool
		refusal string
	}{
		{[]idem.NodeStatus{has, has, has, invited}, false, ""},
		{[]idem.NodeStatus{has, has, lacks}, false, "not in the key file of lacks"},
		{[]idem.NodeStatus{has, has, down}, false, "down does not respond"},
		{[]idem.NodeStatus{has, has, has, learner(lacks)}, false, "not in the key file of lacks"},
		{[]idem.NodeStatus{has, has, down}, true, ""},
		{[]idem.NodeStatus{has, lacks, down, learner(has)}, true, "2 voters must have it"},
	} {
		status := &idem.ClusterStatus{Nodes: c.nodes, Quorum: idem.Quorum{Voters: 3, Needed: 2}, Upgrade: idem.Upgrade{Active: 5}}
		err := checkNodesHaveEncryptionKey(status, &fsm.Command{EncryptionKey: 0x96a3e8e28f7fdc6b, Force: c.force})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Detail, c.refusal) {
			t.Errorf("activating an encryption key with %+v: error = %v, want the refusal %q", c, err, c.refusal)
		}
	}

	e := newEdge(t)
	const path = "/v1/cluster/encryption"
	e.unchanged(func() {
		e.do("POST", path, `{"key":"`+id+`"}`).problem(409, idem.CodeUpgradeNeeded).says("feature level 5")
		e.node.set(func() { e.node.upgrade.Active = 5 })
		e.do("POST", path, `{"key":"`+id+`"}`).problem(409, idem.CodeNodeConflict).says("key file of n1")
		for _, body := range []string{`{}`, `{"key":"0000000000000000"}`, `{"key":"` + strings.Repeat(id, 4) + `"}`, `{"key":"` + id + `","reason":" "}`} {
			if g := e.do("POST", path, body).problem(400, idem.CodeInvalidRequest); strings.Contains(g.raw, id) {
				t.Errorf("the refusal repeats what may be a key: %s", g.raw)
			}
		}
	})

	has.HTTPAddress, has.PeerAddress, has.Role = "http://127.0.0.1:4757", "127.0.0.1:4758", "follower"
	e.node.set(func() { e.node.others = []idem.NodeStatus{has} })
	if g := e.do("POST", path, `{"key":"`+id+`","force":true}`).ok(200); !strings.Contains(g.raw, `"currentKey":"`+id+`"`) {
		t.Errorf("the key has not become current: %s", g.raw)
	}
}
