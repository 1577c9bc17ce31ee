//go:build clients

package race

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

type sampleOrder struct {
	ID     string   `json:"id"`
	Amount float64  `json:"amount"`
	Items  []string `json:"items"`
	Note   *string  `json:"note"`
	Paid   bool     `json:"paid"`
}

// sampleValues has the requests of Go. The programs have theirs, by the same names and in their own
// types. The work returns its request, or "done" if the name ends in "-request".
var sampleValues = map[string]any{
	"nothing": nil,
	"numbers": []float64{0, 1, -10, 0.1, 0.30000000000000004, 1e-6, 1e-7, 1e20, 1e21, 2e23, 5e-324, 1.7976931348623157e308, 1<<53 - 1},
	"long":    int64(1<<53 + 1),
	"text":    "\x00\x1f\x7f\"\\/<>&\b\t\n é e\u0301 \u2028 😀 \ufeff\uffff",
	"names":   map[string]int{"\uff61": 1, "😀": 2, "": 3, "a": 4, "B": 5, "10": 6, "9": 7},
	"order":   sampleOrder{ID: "7001", Amount: 10.5, Items: []string{"b", "a"}, Paid: true},

	"long-request":  int64(1<<53 + 1),
	"zero-request":  jsontext.Value("-0.0"),
	"set-request":   jsontext.Value(`{"$onced":"set","value":["a",10,9]}`),
	"bytes-request": jsontext.Value(`{"$onced":"bytes","value":"AAECAwQFBgcI CQ=="}`),
}

// replayStep is one guarded call. Work says how its work ends: return, fail, release or break.
type replayStep struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	Work  string `json:"work"`
}

// stepReport is what became of a step. EffectID is empty if the work did not run.
type stepReport struct {
	EffectID string         `json:"effectId"`
	Ending   jsontext.Value `json:"ending"`
}

// What one language has recorded, every other replays: equal keys and requests have equal
// digests, and values and failures arrive unchanged. Work that one left released or uncertain,
// another finishes with the same effect id.
func TestEachLanguageReplaysWhatTheOthersRecorded(t *testing.T) {
	c := startProxiedCluster(t)
	languages := map[string]func([]replayStep) []stepReport{
		"go":         c.runStepsInGo,
		"python":     c.newReplayProgramRunner("python3", "replay.py"),
		"typescript": c.newReplayProgramRunner("node", "replay.js"),
		"java":       c.newReplayProgramRunner(compileJavaProgram(t, "Replay")...),
	}
	// A JavaScript number cannot hold this one.
	knows := func(language, value string) bool { return language != "typescript" || value != "long" }
	handedOver := func(from, to, do string) replayStep {
		return replayStep{fmt.Sprintf("%s.%s.%s", from, to, do), "order", do}
	}

	effectIDs := map[string]string{}
	var recorded []replayStep
	for writer, run := range languages {
		var steps []replayStep
		for _, value := range slices.Sorted(maps.Keys(sampleValues)) {
			if knows(writer, value) {
				steps = append(steps, replayStep{writer + ".return." + value, value, "return"})
			}
		}
		steps = append(steps, replayStep{writer + ".fail.order", "order", "fail"}, replayStep{writer + " <zoé@😀>", "text", "fail"})
		recorded = append(recorded, steps...)
		for reader := range languages {
			steps = append(steps, handedOver(writer, reader, "release"), handedOver(writer, reader, "break"))
		}
		for i, got := range run(steps) {
			if got.EffectID == "" || canonicalJSON(string(got.Ending)) != steps[i].wantResultJSON() {
				t.Errorf("%s, first call of %s: %s, want a run and %s", writer, steps[i].Key, got, steps[i].wantResultJSON())
			}
			effectIDs[steps[i].Key] = got.EffectID
		}
	}

	for reader, run := range languages {
		steps := slices.DeleteFunc(slices.Clone(recorded), func(s replayStep) bool { return !knows(reader, s.Value) })
		want := map[string]stepReport{}
		for i, s := range steps {
			want[s.Key], steps[i].Work = stepReport{"", jsontext.Value(s.wantResultJSON())}, "break"
		}
		for writer := range languages {
			for _, do := range []string{"release", "break"} {
				s := handedOver(writer, reader, do)
				s.Work = "return"
				steps, want[s.Key] = append(steps, s), stepReport{effectIDs[s.Key], jsontext.Value(s.wantResultJSON())}
			}
		}
		steps = append(steps, replayStep{"java.return.order", "names", "break"})

		nodetest.Eventually(t, reader+" may redrive", func() bool {
			var again []replayStep
			for i, got := range run(steps) {
				s, ending := steps[i], canonicalJSON(string(got.Ending))
				want := want[s.Key]
				if s.Key == "java.return.order" && s.Value != "order" {
					want.Ending = jsontext.Value(errorResultJSON(idem.CodeKeyConflict))
				}
				switch {
				case s.Work == "return" && got.EffectID == "" &&
					(ending == errorResultJSON(idem.CodeUncertain) || ending == errorResultJSON(idem.CodeInFlight)):
					again = append(again, s)
				case got.EffectID != want.EffectID || ending != string(want.Ending):
					t.Errorf("%s, retry of %s: %s, want %s", reader, s.Key, got, want)
				}
			}
			steps = again
			return len(steps) == 0
		})
	}
}

func errorResultJSON(code idem.Code) string { return fmt.Sprintf(`{"error":%q}`, code) }

func (s replayStep) workResult() any {
	if strings.HasSuffix(s.Value, "-request") {
		return "done"
	}
	return sampleValues[s.Value]
}

// wantResultJSON returns how the call must end if its work runs.
func (s replayStep) wantResultJSON() string {
	result, err := json.Marshal(s.workResult())
	switch {
	case err != nil:
		return err.Error()
	case s.Work == "return":
		return canonicalJSON(fmt.Sprintf(`{"value":%s}`, result))
	case s.Work == "fail":
		return canonicalJSON(fmt.Sprintf(`{"failed":"declined","response":%s}`, result))
	case s.Work == "release":
		return errorResultJSON("not_started")
	}
	return errorResultJSON(idem.CodeUncertain)
}

func (c *proxiedCluster) runStepsInGo(steps []replayStep) (reports []stepReport) {
	cl, err := c.newGoClient()
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()

	for _, s := range steps {
		var r stepReport
		call := client.Call{Key: idem.StoredKey(s.Key, ""), Operation: "replay", Request: sampleValues[s.Value], RedriveFor: time.Hour}
		out, err := client.Do(c.t.Context(), cl, call, func(_ context.Context, a client.Attempt) (jsontext.Value, error) {
			r.EffectID = a.EffectID
			switch s.Work {
			case "return":
				return json.Marshal(s.workResult())
			case "fail":
				return nil, client.FailedWith("declined", errWorkFailed, s.workResult())
			case "release":
				return nil, client.NotStarted(errWorkFailed)
			}
			return nil, errWorkFailed
		})

		var failed *client.FailedError
		ending := fmt.Sprintf(`{"error":%q}`, fmt.Sprint(err))
		switch {
		case err == nil:
			ending = fmt.Sprintf(`{"value":%s}`, out.Value)
		case errors.As(err, &failed):
			ending = fmt.Sprintf(`{"failed":%q,"response":%s}`, failed.Code, failed.Response)
		case errors.Is(err, client.ErrNotStarted):
			ending = errorResultJSON("not_started")
		case errors.Is(err, client.ErrUncertain):
			ending = errorResultJSON(idem.CodeUncertain)
		case errors.Is(err, client.ErrInFlight):
			ending = errorResultJSON(idem.CodeInFlight)
		case errors.Is(err, client.ErrConflict):
			ending = errorResultJSON(idem.CodeKeyConflict)
		}
		r.Ending = jsontext.Value(ending)
		reports = append(reports, r)
	}
	return reports
}

// newReplayProgramRunner returns a function that runs a program, which reads a list of steps and prints the
// list of their reports.
func (c *proxiedCluster) newReplayProgramRunner(program ...string) func([]replayStep) []stepReport {
	return func(steps []replayStep) (reports []stepReport) {
		in, err := json.Marshal(steps)
		if err != nil {
			c.t.Fatal(err)
		}
		var stderr strings.Builder
		cmd := c.commandWithClusterEnv(program)
		cmd.Stdin, cmd.Stderr = strings.NewReader(string(in)), &stderr
		out, err := cmd.Output()
		if err = errors.Join(err, json.Unmarshal(out, &reports)); err != nil || len(reports) != len(steps) {
			c.t.Fatalf("running %s: %d reports, error %v, want %d reports\n%s\n%.4000s",
				program, len(reports), err, len(steps), out, &stderr)
		}
		return reports
	}
}
