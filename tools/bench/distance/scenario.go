package distance

import (
	"fmt"
	"time"
)

// What all scenarios have in common.
const (
	operationsPerSecond = 200
	clientCount         = 12
	longestWork         = 50 * time.Millisecond
	syncDelay           = 2 * time.Millisecond
)

// scenario says how far apart the nodes are, and which of them the clients call.
type scenario struct {
	roundTrip   time.Duration
	atFollowers bool
}

var scenarios = []scenario{
	{roundTrip: 2 * time.Millisecond},
	{roundTrip: 10 * time.Millisecond},
	{roundTrip: 40 * time.Millisecond},
	{roundTrip: 40 * time.Millisecond, atFollowers: true},
}

func (s scenario) String() string {
	name := fmt.Sprintf("%d ms apart", s.roundTrip.Milliseconds())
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
