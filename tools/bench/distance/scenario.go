package distance

import (
	"fmt"
	"time"
)

const (
	ms          = time.Millisecond
	longestWork = 50 * ms
)

// The scenarios of many clients share these values, which their names leave out.
const (
	manyClients = 12
	usualSync   = 2 * ms
	usualRate   = 200
)

// scenario says how far apart the nodes are, how slow their disks, and who calls which of them how often.
type scenario struct {
	roundTrip, sync time.Duration
	clients         int
	perSecond       float64
	atFollowers     bool
	detailOnly      bool // stays out of the summary
}

var scenarios = []scenario{
	{roundTrip: 3 * ms / 10, sync: ms, clients: 3, perSecond: 200, detailOnly: true},
	{roundTrip: 3 * ms / 10, sync: 2 * ms, clients: 3, perSecond: 500, detailOnly: true},
	{roundTrip: ms, sync: ms, clients: 3, perSecond: 200},
	{roundTrip: 2 * ms, sync: usualSync, clients: manyClients, perSecond: usualRate},
	{roundTrip: 10 * ms, sync: usualSync, clients: manyClients, perSecond: usualRate},
	{roundTrip: 40 * ms, sync: usualSync, clients: manyClients, perSecond: usualRate},
	{roundTrip: 40 * ms, sync: usualSync, clients: manyClients, perSecond: usualRate, atFollowers: true},
}

func (s scenario) String() string {
	name := fmt.Sprintf("%g ms apart", milliseconds(s.roundTrip))
	if s.clients != manyClients {
		name += fmt.Sprintf(", %d clients", s.clients)
	}
	if s.sync != usualSync {
		name += fmt.Sprintf(", %g ms syncs", milliseconds(s.sync))
	}
	if s.perSecond != usualRate {
		name += fmt.Sprintf(", %g operations a second", s.perSecond)
	}
	if s.atFollowers {
		name += ", callers at followers"
	}
	return name
}

// measuredDelays are the delays that a scenario really had.
type measuredDelays struct{ roundTrip, sync time.Duration }

// limit returns the time of two quorum writes. A follower first has to pass each to the leader.
func (s scenario) limit(md measuredDelays) time.Duration {
	write := md.sync + md.roundTrip
	if s.atFollowers {
		write += md.roundTrip
	}
	return 2 * write
}

// checkNotTooEarly refuses a latency in which no second node can have confirmed both writes. It goes by the
// round trip that was set: a link is never faster than that, but can be faster than its median.
func (s scenario) checkNotTooEarly(latency time.Duration) error {
	if latency < 2*s.roundTrip {
		return fmt.Errorf("an operation ended after %v, sooner than two round trips of %v", latency, s.roundTrip)
	}
	return nil
}
