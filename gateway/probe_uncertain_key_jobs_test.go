package gateway

import (
	"fmt"
	"testing"
)

func TestUncertainKeysOfOneNamespaceStopNoProbeOfAnother(t *testing.T) {
	t.Parallel()
	p := uncertainKeyProber{jobs: map[namespacedKey]*uncertainKeyProbeJob{}, jobCounts: map[string]int{}}
	fill := func(namespace string, awaited bool) int {
		for p.canStartJob(namespace, awaited) {
			p.jobs[namespacedKey{namespace, fmt.Sprint(len(p.jobs))}] = nil
			p.jobCounts[namespace]++
		}
		return p.jobCounts[namespace]
	}
	got := [...]int{fill("broken", false), fill("broken", true), fill("calm", false), fill("calm", true)}
	if want := [...]int{maxProbeJobs / 2, maxProbeJobs, probeJobsPerNamespace / 2, probeJobsPerNamespace}; got != want {
		t.Errorf("probe jobs of a first and a second namespace, without and with a waiting caller = %v, want %v",
			got, want)
	}
}
