//go:build !chaos

package main

import "time"

// wallClock returns the wall clock of the node.
func wallClock() func() time.Time { return time.Now }

// uptimeClock returns what tells the node for how long its machine has been up.
func uptimeClock() func() time.Duration { return machineUptime() }
