package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The core-idempotency document, row by row, against three nodes and through the
// Go client. Where it is improved on (fsm/DESIGN.md, "Why these rules") the test says so.

// clusterWithClient is a cluster with a client of it.
type clusterWithClient struct {
	*nodesAPI
	client *client.Client
}

func startClusterWithClient(t *testing.T) *clusterWithClient {
	n := startDevCluster(t)
	c, err := client.New(client.WithEndpoints(
		"http://"+nodetest.Address(n.port[0]), "http://"+nodetest.Address(n.port[1]), "http://"+nodetest.Address(n.port[2])))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &clusterWithClient{n, c}
}

type sampleWorkResult struct {
	RecordCount int `json:"recordCount"`
}

// runGuarded is the document's withIdempotency. It counts each run of the work in ran.
func (c *clusterWithClient) runGuarded(
	call client.Call, ran *atomic.Int32, value sampleWorkResult, err error,
) (client.Outcome[sampleWorkResult], error) {
	return client.Do(context.Background(), c.client, call, func(context.Context, client.Attempt) (sampleWorkResult, error) {
		ran.Add(1)
		return value, err
	})
}

func newSampleCall(key string, request any) client.Call {
	return client.Call{Key: key, Operation: "export.generate", Request: request}
}

func TestCore_EachRefusalHasItsErrorCode(t *testing.T) {
	t.Parallel()
	c := startClusterWithClient(t)
	var ran atomic.Int32
	two := sampleWorkResult{2}
	wantRefused := func(t *testing.T, call client.Call, want error, safe, wait bool) {
		t.Helper()
		before := ran.Load()
		_, err := c.runGuarded(call, &ran, two, nil)
		p, ok := errors.AsType[*idem.Error](err)
		if !errors.Is(err, want) || !ok || p.Code.SafeNewKey() != safe || p.Code.Retryable() != wait {
			t.Errorf("Do with key %q: got %v, want %v with safeNewKey %t and retryable %t", call.Key, err, want, safe, wait)
		}
		if ran.Load() != before {
			t.Error("the work ran, although the call must be refused")
		}
	}

	t.Run("idempotency_key_missing: ask the client for one", func(t *testing.T) {
		wantRefused(t, newSampleCall("", nil), client.ErrKeyMissing, true, false)
	})

	t.Run("idempotency_key_invalid: fewer than 8 characters, or others", func(t *testing.T) {
		wantRefused(t, newSampleCall("seven77", nil), client.ErrKeyInvalid, true, false)
		wantRefused(t, newSampleCall("export/0001", nil), client.ErrKeyInvalid, true, false)
	})

	t.Run("idempotency_key_expired: an error, not a licence to run again", func(t *testing.T) {
		call := newSampleCall("export:expired:1", nil)
		call.TTL = time.Millisecond
		if _, err := c.runGuarded(call, &ran, two, nil); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the record expires", func() bool {
			rec, err := c.client.Get(t.Context(), client.GetRequest{Key: call.Key})
			return err == nil && rec.Status == "expired"
		})
		for range 3 { // the document refuses once; here it is refused every time
			wantRefused(t, call, client.ErrExpired, false, false)
		}
	})

	t.Run("idempotency_key_conflict: treat as a bug, never retry blindly", func(t *testing.T) {
		if _, err := c.runGuarded(newSampleCall("export:conflict:1", map[string]int{"a": 1, "b": 2}), &ran, two, nil); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, newSampleCall("export:conflict:1", map[string]int{"a": 1}), client.ErrConflict, false, false)
		other := newSampleCall("export:conflict:1", map[string]int{"a": 1, "b": 2})
		other.Operation = "export.other"
		wantRefused(t, other, client.ErrConflict, false, false)
	})

	t.Run("idempotency_in_flight: wait, then retry the same key", func(t *testing.T) {
		if _, err := c.client.Reserve(t.Context(), client.ReserveRequest{Key: "export:flight:1", Operation: "export.generate"}); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, newSampleCall("export:flight:1", nil), client.ErrInFlight, false, true)
	})

	t.Run("idempotency_not_found: unknown key", func(t *testing.T) {
		for name, err := range map[string]error{
			"complete": errorOf(c.client.Commit(t.Context(), client.CommitRequest{Key: "export:nothing:1", Token: "1"})),
			"fail":     errorOf(c.client.Fail(t.Context(), client.FailRequest{Key: "export:nothing:1", Token: "1", ErrorCode: "x"})),
			"abandon":  errorOf(c.client.Release(t.Context(), client.ReleaseRequest{Key: "export:nothing:1", Token: "1"})),
			"get":      errorOf(c.client.Get(t.Context(), client.GetRequest{Key: "export:nothing:1"})),
		} {
			if !errors.Is(err, client.ErrNotFound) {
				t.Errorf("%s of an unknown key: got %v, want ErrNotFound", name, err)
			}
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

func TestCore_DuplicatesAndRetriesRunOnce(t *testing.T) {
	t.Parallel()
	c := startClusterWithClient(t)
	two := sampleWorkResult{2}

	t.Run("same key, same payload, concurrently: one run, duplicate in flight", func(t *testing.T) {
		var ran, inFlight atomic.Int32
		gate := make(chan struct{})
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				_, err := client.Do(t.Context(), c.client, newSampleCall("export:twice:1", nil),
					func(context.Context, client.Attempt) (sampleWorkResult, error) {
						ran.Add(1)
						<-gate
						return two, nil
					})
				if errors.Is(err, client.ErrInFlight) {
					inFlight.Add(1)
					close(gate)
				}
			})
		}
		wg.Wait()
		if ran.Load() != 1 || inFlight.Load() != 1 {
			t.Errorf("two concurrent calls: %d runs and %d ErrInFlight, want one of each", ran.Load(), inFlight.Load())
		}
	})

	t.Run("retry after the first settled: replayed, work count stays 1", func(t *testing.T) {
		var ran atomic.Int32
		for i := range 3 {
			out, err := c.runGuarded(newSampleCall("export:again:1", nil), &ran, two, nil)
			if err != nil || out.Value != two || out.Replayed != (i > 0) {
				t.Errorf("call %d with one key: got %+v, %v, want %+v, replayed after the first call", i+1, out, err, two)
			}
		}
		if ran.Load() != 1 {
			t.Errorf("three calls with one key ran the work %d times, want once", ran.Load())
		}
	})

	t.Run("two tabs sharing one storage: here, two clients on two nodes", func(t *testing.T) {
		var ran atomic.Int32
		for i := range 2 {
			other, err := client.New(client.WithEndpoints("http://" + nodetest.Address(c.port[i+1])))
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			out, err := (&clusterWithClient{c.nodesAPI, other}).runGuarded(newSampleCall("export:tabs:1", nil), &ran, two, nil)
			if err != nil || out.Replayed != (i > 0) {
				t.Errorf("client %d with the same key: got %+v, %v, want a replay only for the second", i+1, out, err)
			}
		}
		if ran.Load() != 1 {
			t.Errorf("two clients with one key ran the work %d times, want once", ran.Load())
		}
	})

	t.Run("first attempt failed or threw: recorded and replayed, never re-run", func(t *testing.T) {
		var ran atomic.Int32
		for i := range 3 {
			_, err := c.runGuarded(newSampleCall("export:failed:1", nil), &ran, sampleWorkResult{},
				client.Failed("export_empty", errors.New("nothing to export")))
			failed, ok := errors.AsType[*client.FailedError](err)
			if !ok || failed.Code != "export_empty" || failed.Replayed != (i > 0) {
				t.Errorf("call %d of failing work: got %v, want the failure export_empty, replayed after the first", i+1, err)
			}
		}

		// A throw that does not say that it failed for good is uncertain at once
		// ("Why these rules"), and not run again either.
		for i := range 2 {
			_, err := c.runGuarded(newSampleCall("export:threw:1", nil), &ran, sampleWorkResult{}, errors.New("connection reset"))
			if _, ran := errors.AsType[*client.UncertainError](err); !errors.Is(err, client.ErrUncertain) || ran != (i == 0) {
				t.Errorf("call %d after a plain error: got %v, want ErrUncertain, as UncertainError only at first", i+1, err)
			}
		}
		if ran.Load() != 2 {
			t.Errorf("a failed key and an uncertain key ran %d times, want once each", ran.Load())
		}
	})

	t.Run("claim stuck in flight: only abandon, audited, frees the key", func(t *testing.T) {
		res, err := c.client.Reserve(t.Context(), client.ReserveRequest{Key: "export:stuck:1", Operation: "export.generate", Lease: 50 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		var ran atomic.Int32
		nodetest.Eventually(t, "the lease is over", func() bool {
			_, err := c.runGuarded(newSampleCall("export:stuck:1", nil), &ran, two, nil)
			return errors.Is(err, client.ErrUncertain)
		})

		if _, err := c.client.Resolve(t.Context(), client.ResolveRequest{
			Key: "export:stuck:1", Token: res.Claim.Token, Verdict: "not_applied", Reason: "the tab is closed", Actor: "ann",
		}); err != nil {
			t.Fatal(err)
		}
		if a := c.get(0, "/v1/audit"); !strings.Contains(string(a.raw), "export:stuck:1") {
			t.Errorf("the audit trail lacks the resolve of export:stuck:1: %s", a)
		}
		if out, err := c.runGuarded(newSampleCall("export:stuck:1", nil), &ran, two, nil); err != nil || out.Replayed || ran.Load() != 1 {
			t.Errorf("Do after the verdict not_applied: got %+v, %v, want exactly one run and no replay", out, err)
		}

		// The holder itself abandons work that never began.
		_, err = c.runGuarded(newSampleCall("export:abandon:1", nil), &ran, two, client.NotStarted(errors.New("offline")))
		if !errors.Is(err, client.ErrNotStarted) {
			t.Errorf("Do of work that did not start: got %v, want ErrNotStarted", err)
		}
		if out, err := c.runGuarded(newSampleCall("export:abandon:1", nil), &ran, two, nil); err != nil || out.Replayed {
			t.Errorf("Do of a released key: got %+v, %v, want a new run", out, err)
		}
	})

	t.Run("same key, different payload or operation: conflict, no replay of another's outcome", func(t *testing.T) {
		var ran atomic.Int32
		if _, err := c.runGuarded(newSampleCall("export:other:1", 1), &ran, sampleWorkResult{4711}, nil); err != nil {
			t.Fatal(err)
		}
		a := c.callOperation(1, "default", "reserve", map[string]any{"key": "export:other:1", "operation": "export.generate", "request": 2})
		if a.Code != "idempotency_key_conflict" || strings.Contains(string(a.raw), "4711") {
			t.Errorf("reserve with another request: got %s, want a conflict without the first response", a)
		}
	})

	t.Run("duplicate after the ttl: expired, never a silent second run", func(t *testing.T) {
		var ran atomic.Int32
		call := newSampleCall("export:ttl:1", nil)
		call.TTL = time.Millisecond
		if _, err := c.runGuarded(call, &ran, two, nil); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "a duplicate gets ErrExpired", func() bool {
			_, err := c.runGuarded(call, &ran, two, nil)
			return errors.Is(err, client.ErrExpired)
		})
		c.requireResponseStatus(200, c.do(0, "POST", "/v1/sweep", ""))
		if _, err := c.runGuarded(call, &ran, two, nil); !errors.Is(err, client.ErrExpired) || ran.Load() != 1 {
			t.Errorf("Do of an expired key after a sweep: got %v and %d runs, want ErrExpired and 1 run", err, ran.Load())
		}
	})

	t.Run("stale versions: expectedVersion differs, storage unchanged", func(t *testing.T) {
		res, err := c.client.Reserve(t.Context(), client.ReserveRequest{Key: "export:version:1"})
		if err != nil {
			t.Fatal(err)
		}
		commit := client.CommitRequest{Key: "export:version:1", Token: res.Claim.Token, ExpectedVersion: 9}
		if _, err := c.client.Commit(t.Context(), commit); !errors.Is(err, client.ErrStaleVersion) {
			t.Errorf("commit with a wrong expectedVersion: got %v, want ErrStaleVersion", err)
		}
		commit.ExpectedVersion = res.Record.Version
		if _, err := c.client.Commit(t.Context(), commit); err != nil {
			t.Errorf("commit with the right expectedVersion: got %v, want success", err)
		}
	})
}

// The record of the document: key, operation, requestHash, status, response,
// createdAt, expiresAt, replays, correlationId.
func TestCore_RecordHasTheDocumentedFields(t *testing.T) {
	t.Parallel()
	c := startClusterWithClient(t)
	var ran atomic.Int32
	call := newSampleCall("export:2026-09-26:1", map[string]any{"b": 1, "a": 2})
	call.CorrelationID = "corr-1"
	if _, err := c.runGuarded(call, &ran, sampleWorkResult{2}, nil); err != nil {
		t.Fatal(err)
	}

	call.Request = map[string]any{"a": 2, "b": 1} // another order of the members is not a conflict
	if out, err := c.runGuarded(call, &ran, sampleWorkResult{2}, nil); err != nil || !out.Replayed {
		t.Fatalf("the same request with its members reordered: got %+v, %v, want a replay", out, err)
	}

	var rec *idem.Record
	nodetest.Eventually(t, "the replay is counted", func() bool {
		rec = c.readRecord(2, "default", call.Key)
		return rec != nil && rec.Replays == 1
	})
	created, err1 := time.Parse(time.RFC3339, rec.CreatedAt)
	settled, err2 := time.Parse(time.RFC3339, rec.SettledAt)
	expires, err3 := time.Parse(time.RFC3339, rec.ExpiresAt)
	if err := errors.Join(err1, err2, err3); err != nil || !created.Before(expires) || expires.Sub(settled) != 24*time.Hour {
		t.Errorf("record = %+v (%v), want RFC 3339 times, and expiresAt 24h after settledAt", rec, err)
	}

	// The document says "completed", and counts the ttl from the claim; its FNV
	// hash is taken as it is in requestHash ("Why these rules").
	if rec.Operation != "export.generate" || !strings.HasPrefix(rec.RequestHash, "sha256-") || rec.Status != "committed" ||
		string(rec.Response) != `{"recordCount":2}` || rec.CorrelationID != "corr-1" {
		t.Errorf("record = %+v, want committed, with a sha256 digest and the call's operation, response and request id", rec)
	}
	res, err := c.client.Reserve(t.Context(), client.ReserveRequest{Key: "export:2026-09-26:2", RequestHash: "req-37be50f9"})
	if err != nil || res.Record.RequestHash != "req-37be50f9" {
		t.Errorf("reserve with a requestHash: got %+v, %v, want req-37be50f9 stored unchanged", res, err)
	}

	// A secret-shaped response is redacted before it is written.
	s, err := c.client.Commit(t.Context(), client.CommitRequest{
		Key:      "export:2026-09-26:2",
		Token:    res.Claim.Token,
		Response: map[string]string{"api_key": "x", "id": "7"},
	})
	if err != nil || string(s.Record.Response) != `{"api_key":"[REDACTED]","id":"7"}` || fmt.Sprint(s.Record.Redacted) != "[/api_key]" {
		t.Errorf("commit of a response with a secret: got %+v, %v, want only /api_key redacted", s, err)
	}
}

// The telemetry of the document, as counters by outcome: claimed, completed,
// failed, replayed, rejected with its code, swept.
func TestCore_MetricsCountEachOutcome(t *testing.T) {
	t.Parallel()
	c := startClusterWithClient(t)
	count := func(operation, outcome string) float64 {
		total := 0.0
		for i := range 3 {
			name := `onced_requests_total{namespace="default",operation="` + operation + `",outcome="` + outcome + `"}`
			if strings.Contains(string(c.get(i, "/metrics").raw), name) {
				total += c.metric(i, name)
			}
		}
		return total
	}

	var ran atomic.Int32
	short := newSampleCall("telemetry:1", nil)
	short.TTL = time.Millisecond
	for _, step := range []struct {
		op, operation, outcome string
		do                     func()
	}{
		{"idempotency.claimed", "reserve", "reserved", func() { _, _ = c.client.Reserve(t.Context(), client.ReserveRequest{Key: "telemetry:0"}) }},
		{"idempotency.completed", "commit", "committed", func() { _, _ = c.runGuarded(short, &ran, sampleWorkResult{1}, nil) }},
		{"idempotency.failed", "fail", "failed", func() {
			_, _ = c.runGuarded(newSampleCall("telemetry:2", nil), &ran, sampleWorkResult{}, client.Failed("x", nil))
		}},
		{"idempotency.failed, re-served", "reserve", "replayed", func() {
			_, _ = c.runGuarded(newSampleCall("telemetry:2", nil), &ran, sampleWorkResult{}, nil)
		}},
		{"idempotency.replayed", "reserve", "replayed", func() {
			_, _ = c.runGuarded(newSampleCall("telemetry:3", nil), &ran, sampleWorkResult{1}, nil)
			_, _ = c.runGuarded(newSampleCall("telemetry:3", nil), &ran, sampleWorkResult{1}, nil)
		}},
		{"idempotency.rejected", "reserve", "idempotency_key_conflict", func() {
			_, _ = c.runGuarded(newSampleCall("telemetry:3", 7), &ran, sampleWorkResult{1}, nil)
		}},
	} {
		before := count(step.operation, step.outcome)
		step.do()
		if after := count(step.operation, step.outcome); after != before+1 {
			t.Errorf("%s: onced_requests_total went from %v to %v, want one more", step.op, before, after)
		}
	}

	nodetest.Eventually(t, "idempotency.swept: a sweep reports its count, and the key is expired", func() bool {
		a := c.requireResponseStatus(200, c.do(0, "POST", "/v1/sweep", ""))
		return strings.Contains(string(a.raw), `"removed"`) && c.readRecord(0, "default", "telemetry:1").Status == "expired"
	})
}
