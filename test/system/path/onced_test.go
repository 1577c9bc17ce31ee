package main

import (
	"slices"
	"testing"
)

func TestMetricsRevealGuardsThatSentNoBatchedCalls(t *testing.T) {
	const metrics = `onced_requests_total{namespace="gateway",operation="batch",outcome="batch"} 10
onced_requests_total{namespace="python",operation="batch",outcome="batch"} 0
onced_requests_total{namespace="typescript",operation="batch",outcome="invalid_request"} 7
`
	if got := withoutBatches([]string{"gateway", "python", "typescript"}, metrics); !slices.Equal(got, []string{"python", "typescript"}) {
		t.Errorf("namespaces without batches = %v, want [python typescript]", got)
	}
}
