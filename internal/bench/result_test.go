package bench

import (
	"encoding/json/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func sampleResult() *Result {
	return &Result{
		Workload: "lifecycle", Clients: 64, Seconds: 8.003, Operations: 40_960, OpsPerSecond: 5118.08,
		Errors:    map[string]int64{"not_sent": 3, "idempotency_unavailable": 1},
		LatencyMs: Latency{P50: 11.9, P90: 18.2, P99: 25.1, P999: 40.9, Max: 61.3}, ClientCpuUs: 41.5, ServerCpuUs: 190.25,
	}
}

// Programs and --compare read this JSON. They break if a member gets another name.
func TestResultJSONFormatIsStable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		r    *Result
		want string
	}{
		{sampleResult(), `{"workload":"lifecycle","clients":64,"seconds":8.003,"operations":40960,"opsPerSecond":5118.08,` +
			`"errors":{"idempotency_unavailable":1,"not_sent":3},"latencyMs":{"p50":11.9,"p90":18.2,"p99":25.1,"p99.9":40.9,"max":61.3},` +
			`"clientCpuUs":41.5,"serverCpuUs":190.25}`},
		{&Result{Workload: "storm", Errors: map[string]int64{}, Storm: &StormCount{Keys: 2, Grants: 1}}, `{"workload":"storm","clients":0,"seconds":0,` +
			`"operations":0,"opsPerSecond":0,"errors":{},"latencyMs":{"p50":0,"p90":0,"p99":0,"p99.9":0,"max":0},` +
			`"storm":{"keys":2,"grants":1,"doubleGrants":0}}`},
	} {
		got, err := json.Marshal(c.r, json.Deterministic(true))
		if err != nil || string(got) != c.want {
			t.Errorf("the result as JSON: error %v\n got %s\nwant %s", err, got, c.want)
		}
		var back Result
		if err := json.Unmarshal(got, &back); err != nil {
			t.Error(err)
		}
		if d := cmp.Diff(c.r, &back); d != "" {
			t.Errorf("the result changes when it is read back from JSON (-want +got):\n%s", d)
		}
	}
}
