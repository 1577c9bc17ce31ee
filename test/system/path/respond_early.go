package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/onced/onced/internal/lab/docblock"
	"github.com/onced/onced/internal/localcluster"
)

// killWhileRecordingFault is part of a run with --respond-early. A plain kill seldom falls between an early
// response and its commit.
var killWhileRecordingFault = fault{kind: "kill-recording", target: "gateway"}

// killWhileRecording kills a gateway that has responded early, and loses the commits that it has sent.
func (f faultInjection) killWhileRecording(ctx context.Context) (string, error) {
	p := f.victims[0]
	if p.runsRelease { // it may not have the setting
		if _, err := f.upgrade(ctx); err != nil {
			return "", err
		}
	}

	var pending string
	err := awaitSuccess(ctx, "an early response of "+p.name, func(ctx context.Context) error {
		if calls := p.calls.Load(); waitUntil(ctx, "a call", func() bool { return p.calls.Load() > calls }) != nil {
			return errors.New("nobody calls it")
		}
		sleep(ctx, 50*time.Millisecond) // for the claims of the burst

		cut := f.network.startPartition(newPartitionSide(p), newPartitionSide(f.programsIn("node")...), false)
		defer f.network.heal()
		err := localcluster.Await(ctx, lease/4, func() (err error) {
			pending, err = readUnrecordedOutcomes(ctx, p)
			return err
		}, p)
		if err != nil {
			return err
		}
		cut.drops.Store(true)
		return p.kill()
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s died with unrecorded outcomes: %s", p.name, pending), f.restart(ctx)
}

var unrecordedOutcomesMetric = regexp.MustCompile(`(?m)^onced_gateway_unrecorded_outcomes ([1-9]\d*)$`)

// readUnrecordedOutcomes returns an error if the gateway has none.
func readUnrecordedOutcomes(ctx context.Context, gateway *program) (string, error) {
	admin := gateway.args[slices.Index(gateway.args, "--admin-listen")+1]
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/metrics", nil)
	res, err := plainHTTP.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	metrics, _ := io.ReadAll(res.Body)
	if found := unrecordedOutcomesMetric.FindSubmatch(metrics); found != nil {
		return string(found[1]), nil
	}
	return "", errors.New("it has no unrecorded outcome")
}

// countEarlyResponses returns the orders whose caller got an early response, and those of them whose commit was lost.
func countEarlyResponses(orders []*order) (early, uncommitted int) {
	for _, o := range orders {
		if slices.ContainsFunc(o.Answers, func(resp response) bool { return resp.Early }) {
			if early++; o.State != keyCommitted {
				uncommitted++
			}
		}
	}
	return early, uncommitted
}

// checkEarlyResponsesTookPart fails a run with --respond-early that shows nothing about that setting.
func (o options) checkEarlyResponsesTookPart(orders []*order) error {
	switch early, uncommitted := countEarlyResponses(orders); {
	case early == 0:
		return errors.New("no response was early")
	case uncommitted == 0 && slices.Contains(o.faults, killWhileRecordingFault):
		return errors.New("no early response has lost its commit")
	}
	return nil
}

// writeRespondEarlyTable replaces the page's table of a run with --respond-early.
func (o options) writeRespondEarlyTable(res runResult) error {
	j := judgeOrders(res.orders, res.ledger, plainPath, redrivenPath, txPath)
	early, uncommitted := countEarlyResponses(res.orders)
	return docblock.Chaos.Write(o.document, "path-early",
		"| command | commit | operations | faults | double runs | lost effects | early responses | of those, keys for an operator |\n"+
			"|---|---|--:|--:|--:|--:|--:|--:|\n"+
			fmt.Sprintf("| `%s` | %s | %d | %d | %d | %d | %d | %d |\n", o.command, o.commit, j.orders, res.faults,
				len(j.found[doubleRun]), len(j.found[lostEffect]), early, uncommitted))
}
