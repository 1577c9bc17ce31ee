package main

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

var errWorkFailed = errors.New("it broke")

// TestGoClientPassesTheConformanceVectors plays the cases with the Go client. Their leases are short, so time is virtual.
func TestGoClientPassesTheConformanceVectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newPipeNetwork(t)
		s, err := newSimulator(vectorsJSON, network.startHTTPServer, deadAddress{url: "http://127.0.0.1:1"})
		if err != nil {
			t.Fatal(err)
		}

		var cases []driverCase
		network.requestJSON(t, "GET", s.url+"/cases", nil, &cases)
		for _, v := range cases {
			var wrong []string
			if network.requestJSON(t, "POST", v.Result, v.runWithGoClient(t, network), &wrong); len(wrong) > 0 {
				t.Errorf("the Go client fails the case %s: %q", v.Name, wrong)
			}
		}

		var wrong []string
		if network.requestJSON(t, "GET", s.url+"/verdict", nil, &wrong); len(wrong) > 0 {
			t.Errorf("the final report on all cases has the errors %q, want none", wrong)
		}
	})
}

func (n *pipeNetwork) requestJSON(t *testing.T, method, url string, body, answer any) {
	t.Helper()
	b, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequest(method, url, bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	res, err := n.newTransport().RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if b, err = io.ReadAll(res.Body); err == nil {
		err = json.Unmarshal(b, answer)
	}
	if err != nil {
		t.Fatalf("reading the response of %s: %v in %s", url, err, b)
	}
}

// runWithGoClient makes the guarded call of a case, and returns how it ended.
func (d *driverCase) runWithGoClient(t *testing.T, network *pipeNetwork) map[string]any {
	c, err := client.New(client.WithEndpoints(d.Endpoints...), client.WithToken(d.Token), client.WithoutDiscovery(),
		client.WithTransport(network.newTransport()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })

	wait, _ := time.ParseDuration(d.Wait)
	call := client.Call{Key: d.Key, Operation: d.Operation, Request: jsontext.Value(d.Request), Wait: wait}
	out, err := client.Do(t.Context(), c, call, func(context.Context, client.Attempt) (jsontext.Value, error) {
		var does struct {
			Raises, Code      string
			Returns, Response jsontext.Value
		}
		network.requestJSON(t, "GET", d.Run, nil, &does)
		switch does.Raises {
		case "":
			return does.Returns, nil
		case "NotStarted":
			return nil, client.NotStarted(errWorkFailed)
		case "Failed":
			return nil, client.FailedWith(does.Code, errWorkFailed, does.Response)
		}
		return nil, errWorkFailed
	})

	var failed *client.FailedError
	switch {
	case err == nil:
		return map[string]any{"value": json.RawMessage(out.Value)}
	case errors.As(err, &failed):
		return map[string]any{"failed": failed.Code, "response": json.RawMessage(failed.Response)}
	case errors.Is(err, client.ErrNotStarted):
		return map[string]any{"error": "not_started"}
	case errors.Is(err, client.ErrUnrecorded):
		return map[string]any{"error": "unrecorded"}
	case errors.Is(err, client.ErrReplay):
		return map[string]any{"error": "not_replayable"}
	case errors.Is(err, client.ErrUncertain):
		return map[string]any{"error": "idempotency_uncertain"}
	}

	problem, ok := errors.AsType[*idem.Error](err)
	if !ok {
		t.Fatalf("%s: Do returned %v, want an error with a code", d.Name, err)
	}
	return map[string]any{"error": problem.Code}
}
