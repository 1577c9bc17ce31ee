package bench

import "testing"

// If a part of a batch fails, the other parts count as done, and the call also
// counts as an error.
func TestPartlyFailedBatchCountsSuccessesAndAnError(t *testing.T) {
	t.Parallel()
	e := startFixedResponseServer(t, 200,
		`{"results":[{"status":200,"body":{"outcome":"replayed","record":{"status":"committed","response":"xxxxxxxx"}}},`+
			`{"status":409,"body":{"type":"t","status":409,"code":"idempotency_in_flight","record":{"status":"pending"}}}]}`)
	o := &Onced{Endpoints: []string{e}, Replay: true, BatchSize: 2, ValueSize: 10, prepared: make([]benchKey, 2)}
	start, err := o.Start("batch")
	if err != nil {
		t.Fatal(err)
	}
	op, err := start(0)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := op(t.Context()); n != 1 || err != errInFlight {
		t.Errorf("a batch with one replay and one refusal = %d, %v; want 1 operation and errInFlight", n, err)
	}
}
