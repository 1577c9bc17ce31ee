package main

import (
	"fmt"
	"net/http"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// done is the outcome of each operation.
var done = map[string]string{
	"commit": "committed", "fail": "failed", "release": "released", "extend": "extended", "doubt": "doubted",
}

// answer sends a reply in the format of a node.
func (c *played) answer(w http.ResponseWriter, does *reply, op, attempt string) {
	if does.Drop {
		panic(http.ErrAbortHandler)
	}

	h := w.Header()
	h.Set("Onced-Node", "n1")
	h.Set("Content-Type", "application/json")
	for name, v := range does.Headers {
		h.Set(name, v)
	}

	record := map[string]any{
		"namespace": "default", "key": c.Key, "operation": "vector", "status": "pending", "attempt": 1, "version": 1,
		"createdAt": "2026-12-17T22:21:14.132Z", "replays": 0,
	}
	if does.Key != "" {
		record["key"] = does.Key
	}
	lease := does.Lease
	if lease == "" {
		lease = "30s"
	}
	length, _ := time.ParseDuration(lease)

	status, body := http.StatusOK, map[string]any{"record": record}
	switch {
	case does.Grant != "":
		if does.AttemptID != "" {
			attempt = does.AttemptID
		}
		status = http.StatusCreated
		body["outcome"], body["token"], body["attemptId"] = "reserved", does.Grant, attempt
		body["attempt"], body["resumed"] = 1, false
		body["leaseRemaining"], body["leaseRemainingMs"] = lease, length.Milliseconds()

	case does.Replay != nil:
		body["outcome"] = "replayed"
		var members map[string]jsontext.Value
		_ = json.Unmarshal(does.Replay, &members)
		for name, v := range members {
			record[name] = v
		}

	case does.OK:
		body["outcome"] = done[op]
		if status, settled := map[string]string{
			"commit": "committed", "fail": "failed", "release": "released", "doubt": "uncertain",
		}[op]; settled {
			record["status"] = status
		}
		if op == "fail" && c.Run.Response != nil {
			record["response"] = c.Run.Response
		}
		if op == "extend" {
			body["leaseRemaining"], body["leaseRemainingMs"] = lease, length.Milliseconds()
		}

	case does.Refuse != "":
		status = does.Status
		h.Set("Content-Type", "application/problem+json")
		body = map[string]any{
			"type": "about:blank", "title": "Refused", "status": status, "code": does.Refuse,
			"retryable": does.Refuse.Retryable(), "safeNewKey": does.Refuse.SafeNewKey(), "correlationId": "vector",
		}
		if does.Applied != "" {
			body["applied"] = does.Applied
		}
		if does.RetryAfterMs > 0 {
			body["retryAfterMs"] = does.RetryAfterMs
			h.Set("Retry-After", fmt.Sprint((does.RetryAfterMs+999)/1000))
		}
	}

	b, err := json.Marshal(body)
	if does.Text != nil {
		h.Del("Onced-Node")
		h.Set("Content-Type", "text/html")
		status, b, err = does.Status, []byte(*does.Text), nil
	}
	if err != nil {
		panic(err)
	}

	h.Set("Content-Length", fmt.Sprint(len(b)))
	w.WriteHeader(status)
	if does.Cut {
		b = b[:len(b)/2]
	}
	_, _ = w.Write(b)
	if does.Cut {
		panic(http.ErrAbortHandler)
	}
}
