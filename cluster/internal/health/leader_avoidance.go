package health

import "time"

// When a leader hands over only because of its setting avoid-leading. It still works, so it waits for a
// successor that is likely to work too.

const (
	// SteadyFor is how long a successor must have responded and kept up under this leader.
	SteadyFor = time.Minute
	// keepsUpWithin is how long a node may take to report an entry that the leader has applied. Pings take half of that.
	keepsUpWithin = 5 * time.Second
)

// steadyFollowers has the followers that respond and keep up, by id.
type steadyFollowers map[string]steadyFollower

type steadyFollower struct {
	steady time.Duration // for how long it has done both
	run    uint64        // see Member.Run
	target uint64        // an index that the leader had applied, and that it must reach next
	waited time.Duration // since then
}

// after returns the followers of a leader when some time has passed. One that has failed begins again.
func (before steadyFollowers) after(v View, passed time.Duration) steadyFollowers {
	now, applied := steadyFollowers{}, v.Member(v.Self).Index
	for _, m := range v.Members {
		f, known := before[m.ID]
		f.steady, f.waited = f.steady+passed, f.waited+passed
		switch {
		case !m.canLeadNow():
			continue
		case !known || m.Run != f.run || f.waited > keepsUpWithin:
			f = steadyFollower{run: m.Run, target: applied}
		case m.Index >= f.target:
			f.target, f.waited = applied, 0
		}
		now[m.ID] = f
	}
	return now
}

// canRelieve reports whether m may take over from a leader that only avoids leading. A voter that fails
// whenever it leads is steady as a follower, so it must not have led lately either.
func (s steadyFollowers) canRelieve(m Member) bool {
	return s[m.ID].steady >= SteadyFor && !m.LedLately
}
