//go:build !chaos

package server

import "time"

// WallClock returns the wall clock of the node.
func WallClock() func() time.Time { return time.Now }

// UptimeClock returns what tells the node for how long its machine has been up.
func UptimeClock() func() time.Duration { return machineUptime() }
