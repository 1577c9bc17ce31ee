package bench

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// runWorkloadBriefly runs a workload for a moment and returns the result.
func runWorkloadBriefly(t *testing.T, o *Onced, workload string, clients int) *Result {
	t.Helper()
	if o.NeedsPrepared(workload) {
		if err := o.Prepare(t.Context(), 120); err != nil {
			t.Fatal(err)
		}
	}
	start, err := o.Start(workload)
	if err != nil {
		t.Fatal(err)
	}
	return runLoadUntilItMakesCalls(t, Load{Clients: clients, For: 100 * time.Millisecond, Start: start})
}

// runLoadUntilItMakesCalls repeats a load for longer if it was over before its first call, as on a
// busy machine.
func runLoadUntilItMakesCalls(t *testing.T, l Load) *Result {
	t.Helper()
	for ; ; l.For *= 4 {
		r, err := l.Run(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if r.Operations > 0 || len(r.Errors) > 0 || l.For > 5*time.Second {
			return r
		}
	}
}

// Every workload runs against the HTTP API and the rules of the product. What it
// counts must be what the server decided.
func TestWorkloadCountsMatchTheServersDecisions(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, c := range []struct {
		name     string
		o        *Onced
		workload string
		granted  bool // the workload grants at least one key in each call
	}{
		{"lifecycle", &Onced{}, "lifecycle", true},
		{"large responses", &Onced{ValueSize: 100_000}, "lifecycle", true},
		{"reserve", &Onced{}, "reserve", true},
		{"replay", &Onced{}, "replay", false},
		{"large replay", &Onced{ValueSize: 40_000}, "replay", false},
		{"storm", &Onced{}, "storm", false},
		{"batch", &Onced{}, "batch", true},
		{"batch of one", &Onced{BatchSize: 1}, "batch", true},
		{"batch of many", &Onced{BatchSize: 1000}, "batch", true},
		{"batch of duplicates", &Onced{Replay: true}, "batch", false},
		{"mixed", &Onced{}, "mixed", false},
		{"mixed without duplicates", &Onced{Mix: Mix{Fresh: 1, Storm: 1}}, "mixed", false},
		{"all endpoints", &Onced{Spread: SpreadAll}, "lifecycle", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var grants, commits, replays atomic.Int64
			e := startInMemoryNode(t, outcomeCountingMiddleware(&grants, &commits, &replays))
			c.o.Endpoints = []string{e, e + "/"}
			c.o.Namespace = "default"

			r := runWorkloadBriefly(t, c.o, c.workload, 4)
			if r.Operations == 0 || len(r.Errors) != 0 || c.o.DoubleGrants() != 0 {
				t.Fatalf("the workload's result is %+v, want operations, and no errors or double grants", r)
			}

			switch {
			case c.workload == "reserve":
				if grants.Load() != r.Operations || commits.Load() != 0 {
					t.Errorf("counted %d operations, and the node made %d grants; want as many, and no commits",
						r.Operations, grants.Load())
				}
			case c.granted:
				if grants.Load() != r.Operations || commits.Load() != r.Operations {
					t.Errorf("counted %d operations, and the node made %d grants and %d commits; want all equal",
						r.Operations, grants.Load(), commits.Load())
				}
			case c.workload == "replay" || c.o.Replay:
				if replays.Load() != r.Operations || grants.Load() != 120 || commits.Load() != 120 {
					t.Errorf("%d operations, %d replays, %d grants, %d commits; want a replay each, of 120 prepared keys",
						r.Operations, replays.Load(), grants.Load(), commits.Load())
				}
			case c.workload == "storm":
				s := c.o.Storm()
				if s.Grants != grants.Load() || s.Grants < s.Keys-1 || s.Grants == 0 {
					t.Errorf("the storm counted %+v, and the node made %d grants; want as many, one for each key",
						s, grants.Load())
				}
			}
		})
	}
}

// outcomeCountingMiddleware counts the outcomes in a node's response, before the response is sent.
func outcomeCountingMiddleware(grants, commits, replays *atomic.Int64) func(http.Handler) http.Handler {
	return func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			rec := httptest.NewRecorder()
			h.ServeHTTP(rec, r)
			body := rec.Body.String()
			grants.Add(int64(strings.Count(body, `"outcome":"reserved"`)))
			commits.Add(int64(strings.Count(body, `"outcome":"committed"`)))
			replays.Add(int64(strings.Count(body, `"outcome":"replayed"`)))
			maps.Copy(w.Header(), rec.Header())
			w.WriteHeader(rec.Code)
			_, _ = io.WriteString(w, body)
		})
	}
}

// A committed key that is granted again, or replayed with another outcome, does not
// count as an operation.
func TestWrongReplayOrSecondGrantCountsAsAnError(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		path, body string
		status     int
		replay     bool
		code       string
		doubles    bool
	}{
		{"/reserve", `{"outcome":"reserved","token":"1"}`, 201, false, codeGrantedAgain, true},
		{"/reserve", `{"outcome":"replayed","record":{"response":"y"}}`, 200, false, codeOtherResponse, false},
		{"/batch", `{"results":[{"status":201,"body":{"outcome":"reserved","token":"1"}}]}`, 200, true, codeGrantedAgain, true},
		{"/batch", `{"results":[{"status":200,"body":{"outcome":"replayed","record":{"response":"y"}}}]}`, 200, true, codeOtherResponse, false},
		{"/batch", `{"results":[]}`, 200, true, codeBadResponse, false},
	} {
		var lying atomic.Bool
		e := startInMemoryNode(t, func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !lying.Load() || !strings.HasSuffix(r.URL.Path, c.path) {
					h.ServeHTTP(w, r)
					return
				}
				_, _ = io.Copy(io.Discard, r.Body)
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
			})
		})

		o := &Onced{Endpoints: []string{e}, Replay: c.replay, BatchSize: 1}
		if err := o.Prepare(t.Context(), 10); err != nil {
			t.Fatal(err)
		}

		lying.Store(true)
		workload := "replay"
		if c.replay {
			workload = "batch"
		}
		start, err := o.Start(workload)
		if err != nil {
			t.Fatal(err)
		}

		r := runLoadUntilItMakesCalls(t, Load{Clients: 1, For: 20 * time.Millisecond, Start: start})
		if r.Operations != 0 || r.Errors[c.code] == 0 || len(r.Errors) != 1 || (o.DoubleGrants() > 0) != c.doubles {
			t.Errorf("%s responds %s: result %+v, %d double grants; want only the error %s, and double grants: %t",
				c.path, c.body, r, o.DoubleGrants(), c.code, c.doubles)
		}
	}
}

func TestWorkloadsRejectInvalidSettings(t *testing.T) {
	t.Parallel()
	e := []string{"http://127.0.0.1:1"}
	for _, c := range []struct {
		o        *Onced
		workload string
	}{
		{&Onced{}, "lifecycle"},
		{&Onced{Endpoints: e}, "life"},
		{&Onced{Endpoints: e}, "replay"}, // nothing was prepared
		{&Onced{Endpoints: e, ValueSize: 1}, "lifecycle"},
		{&Onced{Endpoints: e, BatchSize: 1001}, "batch"},
		{&Onced{Endpoints: e, Spread: "some"}, "lifecycle"},
		{&Onced{Endpoints: e, Mix: Mix{Fresh: -1}}, "mixed"},
	} {
		if _, err := c.o.Start(c.workload); err == nil {
			t.Errorf("Start accepted invalid settings with the endpoints %v and the workload %s",
				c.o.Endpoints, c.workload)
		}
	}

	if _, err := Lifecycle([]string{"ftp://a"}, "", 0)(0); err == nil {
		t.Error("Lifecycle accepted an ftp endpoint")
	}
	if _, err := Lifecycle([]string{"https://a", "http://b"}, "", 0)(0); err == nil {
		t.Error("Lifecycle accepted a mix of https and http endpoints")
	}
	if _, err := Lifecycle(nil, "", 0)(0); err == nil {
		t.Error("Lifecycle accepted an empty list of endpoints")
	}
}
