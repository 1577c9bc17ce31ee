//go:build !chaos

package cluster

import "time"

// feignedRoundTrip is 0, except in a build for fault runs.
const feignedRoundTrip time.Duration = 0
