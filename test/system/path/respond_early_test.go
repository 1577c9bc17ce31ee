package main

import (
	"net/http"
	"testing"
)

func TestRunWithRespondEarlyNeedsAnEarlyResponseThatLostItsCommit(t *testing.T) {
	for _, c := range []struct {
		outcome string
		state   keyState
		passes  bool
	}{{"recording", keyListedUncertain, true}, {"recording", keyCommitted, false}, {"unrecorded", keyListedUncertain, false}} {
		o := &order{State: c.state}
		o.Answers = []response{o.parseResponse(http.StatusCreated, http.Header{"Onced-Outcome": {c.outcome}}, nil)}

		err := options{faults: []fault{killWhileRecordingFault}}.checkEarlyResponsesTookPart([]*order{o})

		if (err == nil) != c.passes || o.Answers[0].Recorded {
			t.Errorf("%s, and the key is %s: error = %v, response %+v; want a pass: %v, and nothing recorded",
				c.outcome, c.state, err, o.Answers[0], c.passes)
		}
	}
}
