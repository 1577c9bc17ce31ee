package main

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitProgressFailsForARouteThatOnlyReplays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCallers(1, burstRoutes(allGuards), nil, io.Discard)
		for _, via := range c.burst {
			c.recordResponse(c.nextOrder(via), response{Recorded: true, Replayed: via == route{"python", redrivenPath}}, time.Now())
		}
		if err := c.awaitProgress(t.Context()); err == nil || !strings.Contains(err.Error(), "python/redriven") {
			t.Errorf("awaitProgress while python/redriven only replays = %v, want an error that names the route", err)
		}
	})
}

func TestUnrecordedResponseInAnOutageIsMarkedHeld(t *testing.T) {
	c := newCallers(1, nil, nil, io.Discard)
	for _, c.clusterDown = range []bool{false, true} {
		for _, resp := range []response{{Status: 201}, {Status: 503}} {
			o := c.nextOrder(route{"python", plainPath})
			if c.recordResponse(o, resp, time.Now()); o.Held != (c.clusterDown && resp.paid()) {
				t.Errorf("unrecorded response %d with outage = %v: Held = %v, want %v",
					resp.Status, c.clusterDown, o.Held, !o.Held)
			}
		}
	}
}
