//go:build chaos

package cluster

import (
	"os"
	"time"
)

// feignedRoundTrip is added to each ping, so that entries overlap in fault runs that cannot delay links.
// It is 0 unless CHAOS_ROUND_TRIP has a duration.
var feignedRoundTrip, _ = time.ParseDuration(os.Getenv("CHAOS_ROUND_TRIP"))
