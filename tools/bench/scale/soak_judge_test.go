package scale

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

// healthyHourOfSamples returns the samples of nodes that do not leak. The seed chooses the phases of their
// cycles, and the noise.
func healthyHourOfSamples(seed uint64) (samples []soakSample) {
	random := rand.New(rand.NewPCG(seed, 0))
	phases := [ageNodes]float64{600 * random.Float64(), 600 * random.Float64(), 600 * random.Float64()}
	for at := 2.0; at <= 3600; at += 2 {
		m := soakSample{Seconds: at, Kept: 5 * at}
		for node, phase := range phases {
			saw := func(period float64) float64 { return math.Mod(at+phase, period) / period }
			turn := func(period float64) float64 { return math.Floor((at + phase) / period) }
			filled := func(bound, by float64) float64 { return bound * min(1, at/by) }

			spike := 0.0
			if random.IntN(40) == 0 {
				spike = 300
			}

			state := 8 + 20*saw(410) + statePerKeptKey*m.Kept // compactions
			log := filled(70, 300) + 40*saw(47)               // truncation
			m.Nodes[node] = nodeSample{
				Resident: 50 + filled(370, 400) + 30*random.Float64(),
				Heap:     20 + filled(180, 850) + 200*saw(37), Objects: 40_000 + 300_000*saw(37),
				Goroutines: 76 + 20*random.Float64() + spike, Files: 50 + 40*saw(410) + spike,
				State: state, Log: log, Disk: state + log + 2*statePerKeptKey*m.Kept,
				Archive: filled(60, 180) + 35*saw(61) + 3*statePerKeptKey*m.Kept,
				Records: filled(750, 60) + 50*saw(5), KeptRecords: m.Kept,
				Collected: turn(37), Snapshot: turn(47), Backup: turn(60), EraseLag: 60 * saw(70),
				NewestBase: fmt.Sprint(turn(61)), OldestBase: fmt.Sprint(turn(61) - 2),
			}
		}
		samples = append(samples, m)
	}
	return samples
}

func TestSoakRunWithoutLeaksPasses(t *testing.T) {
	for seed := range uint64(20) {
		if _, err := judgeSoak(healthyHourOfSamples(seed)); err != nil {
			t.Errorf("seed %d: an hour without a leak was judged to fail: %v", seed, err)
		}
	}
}

func TestSoakRunToleratesABriefDipInUsage(t *testing.T) {
	samples := healthyHourOfSamples(0)
	for i := 600; i < 630; i++ { // no keys for a minute of the second quarter
		r := &samples[i].Nodes[0]
		r.Records, r.State, r.Archive = 0, 1, 10
	}
	if _, err := judgeSoak(samples); err != nil {
		t.Error(err)
	}
}

func TestSoakRunAllowsGrowthFromKeysKeptForever(t *testing.T) {
	samples := healthyHourOfSamples(0)
	for i := range samples {
		m := &samples[i]
		more := 1000 * m.Seconds
		m.Kept += more
		for node := range m.Nodes {
			r := &m.Nodes[node]
			r.KeptRecords += more
			r.State += more * 100e-6
			r.Disk += more * 300e-6
			r.Archive += more * 200e-6
			r.Heap += more * 7e-6
		}
	}
	if _, err := judgeSoak(samples); err != nil {
		t.Error(err)
	}
}

func TestSoakRunFailsOnLeaksStallsAndLostKeys(t *testing.T) {
	// Each changes n2, and is given the share of the hour that has passed.
	for _, tc := range []struct {
		want   string
		change func(r *nodeSample, hour float64)
	}{
		{"growth of resident memory on n2: the low", func(r *nodeSample, hour float64) { r.Resident += 120 * hour }},
		{"growth of heap on n2: the low", func(r *nodeSample, hour float64) { r.Heap += 75 * hour }},
		{"growth of objects on the heap on n2: the low", func(r *nodeSample, hour float64) { r.Objects += 54_000 * hour }},
		{"growth of goroutines on n2: the low", func(r *nodeSample, hour float64) { r.Goroutines += 60 * hour }},
		{"growth of open files on n2: the low", func(r *nodeSample, hour float64) { r.Files += 60 * hour }},
		{"growth of disk on n2: the low", func(r *nodeSample, hour float64) { r.Disk += 90 * hour }},
		{"growth of state on that disk on n2: the low", func(r *nodeSample, hour float64) { r.State += 18 * hour }},
		{"growth of archive on n2: the low", func(r *nodeSample, hour float64) { r.Archive += 50 * hour }},
		{"growth of records of the short retention on n2: the low", func(r *nodeSample, hour float64) { r.Records += 450 * hour }},

		// A cache without a bound, a leak that begins late, and a sawtooth whose peaks keep rising.
		{"growth of heap on n2", func(r *nodeSample, hour float64) { r.Heap += 200 * math.Sqrt(hour) }},
		{"growth of goroutines on n2: the high", func(r *nodeSample, hour float64) { r.Goroutines += max(0, 1000*(hour-0.85)) }},
		{"growth of disk on n2: the high", func(r *nodeSample, hour float64) { r.Disk += 250 * hour * math.Mod(30*hour, 1) }},

		{"too few snapshots on n2: 0", func(r *nodeSample, hour float64) { r.Snapshot = min(hour, 0.25) }},
		{"too few times that bases were removed on n2: 2", func(r *nodeSample, hour float64) { r.OldestBase = fmt.Sprint(math.Ceil(3 * hour)) }},
		{"n2 has 17000 kept keys of 18000", func(r *nodeSample, _ float64) { r.KeptRecords -= 1000 }},
	} {
		for seed := range uint64(3) {
			samples := healthyHourOfSamples(seed)
			for i := range samples {
				tc.change(&samples[i].Nodes[1], samples[i].Seconds/3600)
			}
			_, err := judgeSoak(samples)
			if got := fmt.Sprint(err); !strings.HasPrefix(got, tc.want) || strings.Contains(got, "\n") {
				t.Errorf("seed %d: judging an hour with a fault: error = %s, want only: %s", seed, got, tc.want)
			}
		}
	}
}

func TestSoakRunFailsWithTooFewSamples(t *testing.T) {
	hour := healthyHourOfSamples(0)
	withoutSecondQuarter := append(hour[:450:450], hour[900:]...)
	for _, samples := range [][]soakSample{nil, hour[:100], withoutSecondQuarter} {
		if _, err := judgeSoak(samples); !strings.Contains(fmt.Sprint(err), "at least 30 are needed") {
			t.Errorf("judging %d samples: error = %v, want one that asks for 30 in a quarter", len(samples), err)
		}
	}
}
