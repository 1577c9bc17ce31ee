package fsm

import (
	"slices"
	"time"
)

// A forecast of the state's growth comes from the state itself, which counts its outcomes by the minute. So a
// restart, a join and a restore lose no history, and compactions add no noise. It changes no state.

const (
	// growthHistory is the longest past that says anything about the present rate. A burst is
	// expected to come once more in as long a time.
	growthHistory = 30 * 24 * time.Hour
	// minSteadyLoad is how long a load must have lasted to be more than a burst.
	minSteadyLoad = time.Hour
	// rateSlices is into how many parts the history is divided. Their median is the rate, so
	// neither an import nor a weekend sets it.
	rateSlices = 7
	// sampledRecords is how many records of a namespace give its sizes.
	sampledRecords = 32
	// compressedShare is what an engine leaves of a packed record and its keys (scripts/bench.sh depth).
	compressedShare = 0.75
)

// Growth says how the records of a state will grow if callers go on as they do.
type Growth []namespaceGrowth

// namespaceGrowth has the three stages of a record. Responses and whole records reach a steady
// number, and only kept keys grow for ever.
type namespaceGrowth struct {
	name           string
	keeps          bool
	ttl, retention time.Duration
	rate           float64 // outcomes a second

	responses, wholeRecords               float64
	responseBytes, recordBytes, keptBytes float64 // of one
}

// GrowthSurvey reads what a forecast needs.
type GrowthSurvey struct {
	state      Frozen
	now        Time
	namespaces Growth
}

// SurveyGrowth begins a survey. The caller must hold the read lock, and call Forecast once without it.
func (m *Machine) SurveyGrowth() *GrowthSurvey {
	s := &GrowthSurvey{state: m.store.engine.Freeze(), now: m.now}
	for name, nsc := range m.namespaces {
		if whole := nsc.records - nsc.count[keptCount]; whole > 0 {
			s.namespaces = append(s.namespaces, namespaceGrowth{
				name: name, keeps: nsc.ns.Policy.KeepForever, retention: nsc.ns.Policy.Retention, wholeRecords: float64(whole),
			})
		}
	}
	return s
}

// Forecast ends the survey, early if stop returns true. storedResponses is what all responses take in the
// engine, and so says how well they are compressed.
func (s *GrowthSurvey) Forecast(storedResponses float64, stop func() bool) Growth {
	defer s.state.Release()
	var plainResponses float64
	for i := 0; i < len(s.namespaces) && !stop(); i++ {
		if g := &s.namespaces[i]; s.sampleSizes(g) {
			s.measureRate(g)
			plainResponses += g.responses * g.responseBytes
		}
	}

	if storedResponses < plainResponses {
		for i := range s.namespaces {
			s.namespaces[i].responseBytes *= storedResponses / plainResponses
		}
	}
	return s.namespaces
}

// sampleSizes sets the sizes and the ttl, which callers may choose, from some records. It prefers those
// whose ttl has not ended, because they are the newest.
func (s *GrowthSurvey) sampleSizes(g *namespaceGrowth) (found bool) {
	var samples, response, record, kept int
	var ttl time.Duration
	index := timeIndexID{kindRemoval, g.name}
	for _, from := range []Time{s.now.Add(g.retention), s.now} {
		s.state.Scan(Span{index.keyAtTime(int64(from)), index.span().To}, func(indexKey, removal []byte) bool {
			_, _, key := splitTimeIndexKey(indexKey)
			if packed, ok := getPackedRecord(s.state, appendRecordID(nil, g.name, string(key)), true); ok {
				r := unpackRecord(packed, g.name, string(key))
				shrunk := shrinkToKeepForever(r)
				samples, ttl = samples+1, ttl+r.TTL/sampledRecords
				response += len(key) + int(r.ResponseSize)
				record += 2*len(key) + len(packed) + len(removal)
				kept += len(key) + len(packRecord(nil, &shrunk))
			}
			return samples < sampledRecords
		})
		if n := float64(samples); n > 0 {
			g.ttl = ttl / time.Duration(samples) * sampledRecords
			g.responseBytes = float64(response) / n
			g.recordBytes, g.keptBytes = compressedShare*float64(record)/n, compressedShare*float64(kept)/n
			return true
		}
	}
	return false
}

// measureRate sets the rate and the number of responses. An outcome is counted in the minute in
// which its ttl ends, until it is removed or kept.
func (s *GrowthSurvey) measureRate(g *namespaceGrowth) {
	history := min(g.ttl+g.retention, growthHistory)
	end := s.now.Add(g.ttl)
	var first Time
	var all float64
	var bySlice [rateSlices]float64
	index := timeIndexID{kindExpiring, g.name}
	from := max(1, int64(end.Add(-history)/minute)) // kept records are in minute 0
	s.state.Scan(Span{index.keyAtTime(from), index.span().To}, func(key, value []byte) bool {
		_, at, _ := splitTimeIndexKey(key)
		counts, expires := decodeOutcomeCounts(value), Time(at)*minute
		n := float64(counts.committed + counts.failed)
		if all == 0 {
			first = min(expires, end-1)
		}
		all += n
		bySlice[min(rateSlices-1, rateSlices*(expires-first)/(end-first))] += n
		if expires+minute > s.now {
			g.responses += n
		}
		return true
	})

	var steady float64
	switch age := end.Sub(first); {
	case all == 0:
	case history <= minSteadyLoad: // too short to tell a burst
		steady, g.rate = all, all/history.Seconds()
	case age >= minSteadyLoad:
		slices.Sort(bySlice[:])
		steady = rateSlices * bySlice[rateSlices/2]
		g.rate = steady / age.Seconds()
	}
	g.rate += max(0, all-steady) / growthHistory.Seconds()
}

// BytesAddedIn returns by how much the state will grow in that time. It does not count on anything to shrink.
func (all Growth) BytesAddedIn(d time.Duration) (bytes float64) {
	for _, g := range all {
		bytes += g.bytesAddedIn(d)
	}
	return bytes
}

// Fastest returns the name of the namespace that will add most in that time, or "" if none grows.
func (all Growth) Fastest(d time.Duration) (name string) {
	var most float64
	for _, g := range all {
		if bytes := g.bytesAddedIn(d); bytes > most {
			name, most = g.name, bytes
		}
	}
	return name
}

func (g *namespaceGrowth) bytesAddedIn(d time.Duration) float64 {
	added := g.rate * d.Seconds()
	responses := min(added, max(0, g.rate*g.ttl.Seconds()-g.responses))
	whole := min(added, max(0, g.rate*(g.ttl+g.retention).Seconds()-g.wholeRecords))
	bytes := responses*g.responseBytes + whole*g.recordBytes
	if g.keeps {
		bytes += (added - whole) * g.keptBytes
	}
	return bytes
}
