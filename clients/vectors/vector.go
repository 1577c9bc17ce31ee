package main

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"

	"github.com/onced/onced/idem"
)

// vector is one test case in the file.
type vector struct {
	Name    string          `json:"name"`
	Nodes   int             `json:"nodes"` // number of nodes that the client knows; 0: one
	Gone    string          `json:"gone"`  // the node that cannot be reached
	Token   string          `json:"token"`
	Wait    string          `json:"wait"`
	Request string          `json:"request"`
	Run     runInstructions `json:"run"`
	Server  []scriptedReply `json:"server"` // in the order of the calls, regardless of the node
	Calls   []string        `json:"calls"`
	Result  jsontext.Value  `json:"result"`
	Runs    int             `json:"runs"`

	digest string // of Request
}

// runInstructions is what the guarded function does.
type runInstructions struct {
	After    int            `json:"after,omitzero"` // after this many answered calls
	Returns  jsontext.Value `json:"returns,omitzero"`
	Raises   string         `json:"raises,omitempty"` // NotStarted, Failed, or any other error
	Code     string         `json:"code,omitempty"`
	Response jsontext.Value `json:"response,omitzero"`
}

// scriptedReply is the response to one call. Exactly one of Grant, Replay, OK, Refuse, Drop and
// Text is set.
type scriptedReply struct {
	Grant  string         `json:"grant"`  // 201, with this token
	Replay jsontext.Value `json:"replay"` // 200, with these members in the record
	OK     bool           `json:"ok"`     // 200, the call was successful
	Refuse idem.Code      `json:"refuse"` // a problem, with the members below
	Drop   bool           `json:"drop"`   // the connection is closed without a response
	Text   *string        `json:"text"`   // a response that does not come from a node

	Status       int               `json:"status"`
	Headers      map[string]string `json:"headers"`
	DelayMs      int               `json:"delayMs"`
	Cut          bool              `json:"cut"` // the connection is closed in the middle of the response
	Lease        string            `json:"lease"`
	AttemptID    string            `json:"attemptId"` // not the requested one
	Key          string            `json:"key"`       // not the requested one
	Applied      idem.Applied      `json:"applied"`
	RetryAfterMs int64             `json:"retryAfterMs"`
}

// parseVectors reads the file. It also makes a case of each request: its outcome is already
// recorded, and the call must have its digest.
func parseVectors(b []byte) ([]vector, error) {
	var f struct {
		Format   int      `json:"format"`
		Cases    []vector `json:"cases"`
		Requests []struct {
			Same   []string `json:"same"`
			Digest string   `json:"digest"`
		} `json:"requests"`
		Refused []string `json:"refused"`
	}
	if err := json.Unmarshal(b, &f, json.RejectUnknownMembers(true)); err != nil {
		return nil, err
	}

	replayed := func(c vector) vector {
		c.Run = runInstructions{Returns: jsontext.Value("0")}
		return c
	}
	for _, r := range f.Requests {
		for _, text := range r.Same {
			f.Cases = append(f.Cases, replayed(vector{
				Name: "request " + text, Request: text, digest: r.Digest, Calls: []string{"n1 reserve"},
				Server: []scriptedReply{{Replay: jsontext.Value(`{"status":"committed","response":1}`)}},
				Result: jsontext.Value(`{"value":1}`),
			}))
		}
	}
	for _, text := range f.Refused {
		f.Cases = append(f.Cases, replayed(vector{
			Name: "refused request " + text, Request: text, Result: jsontext.Value(`{"error":"invalid_request"}`),
		}))
	}

	for i := range f.Cases {
		if err := f.Cases[i].fillDefaultsAndValidate(); err != nil {
			return nil, fmt.Errorf("vectors.json: %s: %w", f.Cases[i].Name, err)
		}
	}
	return f.Cases, nil
}

// hasInvalidRequest reports whether the request has no digest. The client refuses it itself, or a
// node does.
func (v *vector) hasInvalidRequest() bool { return v.Calls == nil }

// fillDefaultsAndValidate fills in the defaults of a case, and checks its digest.
func (v *vector) fillDefaultsAndValidate() error {
	v.Nodes = max(1, v.Nodes)
	if v.Request == "" {
		v.Request = `{"amount":10}`
	}
	digest, err := idem.Digest(jsontext.Value(v.Request))
	switch {
	case v.hasInvalidRequest():
		return nil
	case err != nil:
		return err
	case v.digest != "" && v.digest != digest:
		return fmt.Errorf("the digest is %s", digest)
	case len(v.Calls) != len(v.Server):
		return fmt.Errorf("%d calls and %d answers", len(v.Calls), len(v.Server))
	}
	v.digest = digest
	return nil
}
