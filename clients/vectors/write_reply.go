package main

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"time"
)

// outcomeByOperation is the outcome of each operation.
var outcomeByOperation = map[string]string{
	"commit": "committed", "fail": "failed", "release": "released", "extend": "extended", "doubt": "doubted",
	"abandon": "released",
}

// writeReply sends a reply in the format of a node.
func (c *caseState) writeReply(w http.ResponseWriter, scripted *scriptedReply, op, attempt string) {
	if scripted.Drop {
		panic(http.ErrAbortHandler)
	}

	h := w.Header()
	h.Set("Onced-Node", "n1")
	h.Set("Content-Type", "application/json")
	for name, v := range scripted.Headers {
		h.Set(name, v)
	}

	record := map[string]any{
		"namespace": "default", "key": c.Key, "operation": "vector", "status": "pending", "attempt": 1, "version": 1,
		"createdAt": "2026-12-17T22:21:14.132Z", "replays": 0,
	}
	if scripted.Key != "" {
		record["key"] = scripted.Key
	}
	lease := scripted.Lease
	if lease == "" {
		lease = "30s"
	}
	length, _ := time.ParseDuration(lease)

	status, body := http.StatusOK, map[string]any{"record": record}
	switch {
	case scripted.Grant != "":
		if scripted.AttemptID != "" {
			attempt = scripted.AttemptID
		}
		status = http.StatusCreated
		body["outcome"], body["token"], body["attemptId"] = "reserved", scripted.Grant, attempt
		body["attempt"], body["resumed"] = 1, false
		body["leaseRemaining"], body["leaseRemainingMs"] = lease, length.Milliseconds()

	case scripted.Replay != nil:
		body["outcome"] = "replayed"
		var members map[string]jsontext.Value
		_ = json.Unmarshal(scripted.Replay, &members)
		for name, v := range members {
			record[name] = v
		}

	case scripted.OK:
		body["outcome"] = outcomeByOperation[op]
		if status, settled := map[string]string{
			"commit": "committed", "fail": "failed", "release": "released", "doubt": "uncertain", "abandon": "released",
		}[op]; settled {
			record["status"] = status
		}
		if op == "fail" && c.Run.Response != nil {
			record["response"] = c.Run.Response
		}
		if op == "extend" {
			body["leaseRemaining"], body["leaseRemainingMs"] = lease, length.Milliseconds()
		}

	case scripted.Refuse != "":
		status = scripted.Status
		h.Set("Content-Type", "application/problem+json")
		body = map[string]any{
			"type": "about:blank", "title": "Refused", "status": status, "code": scripted.Refuse,
			"retryable": scripted.Refuse.Retryable(), "safeNewKey": scripted.Refuse.SafeNewKey(), "correlationId": "vector",
		}
		if scripted.Applied != "" {
			body["applied"] = scripted.Applied
		}
		if scripted.RetryAfterMs > 0 {
			body["retryAfterMs"] = scripted.RetryAfterMs
			h.Set("Retry-After", fmt.Sprint((scripted.RetryAfterMs+999)/1000))
		}
	}

	b, err := json.Marshal(body)
	if scripted.Text != nil {
		h.Del("Onced-Node")
		h.Set("Content-Type", "text/html")
		status, b, err = scripted.Status, []byte(*scripted.Text), nil
	}
	if err != nil {
		panic(err)
	}

	h.Set("Content-Length", fmt.Sprint(len(b)))
	w.WriteHeader(status)
	if scripted.Cut {
		b = b[:len(b)/2]
	}
	_, _ = w.Write(b)
	if scripted.Cut {
		panic(http.ErrAbortHandler)
	}
}
