package txtest

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

var isLongRun = os.Getenv("ONCED_LONG") == "1"

// roundAndRaceCounts returns the number of rounds, and of races in each.
func roundAndRaceCounts() (rounds, races int) {
	if isLongRun {
		return 20, 15
	}
	return 4, 5
}

func TestRacesAtCommitNeverWriteTwice(t *testing.T) {
	forEachAdapter(t, adapters, func(t *testing.T, a databaseAdapter) { runCommitRaces(t, newRig(t, false), a, a) })
}

// The short run takes one adapter of each language.
func TestTxWorksThroughPgBouncer(t *testing.T) {
	some := slices.DeleteFunc(slices.Clone(adapters), func(a databaseAdapter) bool {
		return !isLongRun && !slices.Contains([]string{"pgx", "sqlalchemy-async+asyncpg", "prisma", "jdbc"}, a.name)
	})
	forEachAdapter(t, some, func(t *testing.T, a databaseAdapter) {
		r := newRig(t, true)
		checkTxEdgeCases(t, a, r)
		runCommitRaces(t, r, a, a)
	})
}

// In each language, each released client finishes what a new one of the next language began, and the reverse.
func TestRacesWithReleasedClientsNeverWriteTwice(t *testing.T) {
	releases := []string{newestRelease}
	if isLongRun {
		releases = append(releases, release010, release020)
	}
	for old, today := range map[databaseAdapter]databaseAdapter{
		{name: "database/sql", language: "go"}:                        {name: "sqlalchemy+psycopg", language: "python"},
		{name: "psycopg", language: "python", singleConnection: true}: {name: "prisma", language: "node"},
		{name: "pg", language: "node"}:                                {name: "pgx", language: "go"},
	} {
		for _, release := range releases {
			old := old
			old.release = release
			name := old.language + " of " + release
			t.Run(name+" first", func(t *testing.T) { t.Parallel(); runCommitRaces(t, newRig(t, false), old, today) })
			t.Run(name+" second", func(t *testing.T) { t.Parallel(); runCommitRaces(t, newRig(t, false), today, old) })
		}
	}
}

// commitRace is one key whose first attempt meets a fault at COMMIT.
type commitRace struct {
	workerRequest
	fault        string
	commit       *heldCommit
	first, retry <-chan workerResponse
}

// raceRound says what else happens to its races.
type raceRound struct {
	killed bool // the process of the first attempts
	raced  bool // the retries are waiting at the markers when the fault comes
}

func runCommitRaces(t *testing.T, r *txTestRig, first, second databaseAdapter) {
	rounds, keys := roundAndRaceCounts()
	doomed, other, writers := r.startWorker(t, first), r.startWorker(t, second), map[string]int{}
	for i := range rounds {
		round := raceRound{killed: i%2 == 1, raced: i%4 >= 2}
		if doomed.cmd.ProcessState != nil {
			doomed = r.startWorker(t, first)
		}
		all := r.startCallsAndHoldCommits(t, doomed, i, keys)

		if round.raced {
			r.expireLeases()
			for _, race := range all {
				race.retry = other.send(race.retryRequest())
			}
			waitUntil(t, "the retries wait", func() bool { return r.countLockWaiters() == keys })
		}

		if round.killed {
			doomed.kill()
		}
		for _, race := range all {
			r.injectCommitFault(t, race, round)
		}

		asksMarker := !first.singleConnection && first.release != release010
		hasWindow := first.release != release010 || first.language == "node"
		for race, responses := range r.collectAndCheckResponses(t, all, round, asksMarker, hasWindow) {
			writers[r.assertResponsesMatchStoredState(t, race, append(responses, other.call(t, race.retryRequest())))]++
		}
	}

	t.Logf("%d races; the row was written by %v", rounds*keys, writers)
	if writers["first"] == 0 || writers["retry"] == 0 || writers["nobody"] == 0 {
		t.Errorf("writers of the rows = %v, want some races each for first, retry and nobody", writers)
	}
}

func (r *commitRace) retryRequest() workerRequest {
	return workerRequest{Key: r.Key, Receipt: "retry", Steps: r.Steps}
}

func (r *commitRace) hasFailStep() bool { return slices.Contains(r.Steps, "fail") }

// startCallsAndHoldCommits starts first attempts, and returns when all have sent their COMMIT.
// Every fifth reports a failure.
func (r *txTestRig) startCallsAndHoldCommits(t *testing.T, w *workerProcess, round, races int) (all []*commitRace) {
	var traps []<-chan *heldCommit
	for i := range races {
		race := &commitRace{
			workerRequest: workerRequest{Key: fmt.Sprintf("order-%03d%03d", round, i), Receipt: "first", Steps: []string{"insert"}},
			fault:         []string{"lost", "cut while sent", "unanswered", "late"}[(i+round)%4],
		}
		if i%5 == 4 {
			race.Steps = append(race.Steps, "fail")
		}
		traps = append(traps, r.proxy.holdNextCommit(race.Key))
		race.first, all = w.send(race.workerRequest), append(all, race)
	}
	for i, race := range all {
		race.commit = awaitHeldCommit(t, race.Key, traps[i], race.first)
	}
	return all
}

// injectCommitFault applies the race's fault to its held COMMIT.
func (r *txTestRig) injectCommitFault(t *testing.T, race *commitRace, round raceRound) {
	switch race.fault {
	case "lost":
		race.commit.cutConnection()
	case "cut while sent":
		race.commit.forwardAndDropResponse(false)
	case "unanswered":
		race.commit.forwardAndDropResponse(true)
	case "late": // it arrives when its sender has begun to ask what happened
		race.commit.caller.Close()
		waitUntil(t, "the first attempt checks its marker", func() bool {
			return round.killed || len(race.first) > 0 || r.countLockWaiters() > 0
		})
		race.commit.forwardAndDropResponse(true)
	}
}

// collectAndCheckResponses returns the responses so far. An attempt that can ask the marker must not be in doubt, and
// one that is in doubt must name its window.
func (r *txTestRig) collectAndCheckResponses(
	t *testing.T, all []*commitRace, round raceRound, asks, hasWindow bool,
) map[*commitRace][]workerResponse {
	responses := map[*commitRace][]workerResponse{}
	for _, race := range all {
		responses[race] = nil
		if round.raced {
			responses[race] = append(responses[race], mustReceive(t, "the retry of "+race.Key, race.retry))
		}
		if round.killed {
			continue
		}
		first := mustReceive(t, "the first attempt of "+race.Key, race.first)
		switch {
		case first.Result == "ok", first.Result == "Failed":
			responses[race] = append(responses[race], first)
		case round.raced && (first.Result == "Unrecorded" || first.Result == "Uncertain"): // it has lost its claim
		case first.Result == "NotStarted" && len(r.receiptsInDatabase(race.Key)) == 0:
		case first.Result == "Uncertain" && first.Window == hasWindow && (!asks || race.fault == "late"):
		default:
			t.Errorf("round %+v, COMMIT %s: first attempt = %+v with the rows %q, want an outcome, "+
				"NotStarted without rows, or Uncertain with Window = %v if it cannot check the marker",
				round, race.fault, first, r.receiptsInDatabase(race.Key), hasWindow)
		}
	}
	r.expireLeases()
	return responses
}

// assertResponsesMatchStoredState checks that all responses agree with the database and the cluster,
// and returns who wrote the row.
func (r *txTestRig) assertResponsesMatchStoredState(t *testing.T, race *commitRace, responses []workerResponse) (writer string) {
	rows, status := r.receiptsInDatabase(race.Key), r.keyStatus(t, race.Key)
	for _, got := range responses {
		good := status == "committed" && got.Result == "ok" && slices.Equal(rows, []string{got.Value})
		if race.hasFailStep() {
			good = status == "failed" && got.Result == "Failed" && len(rows) == 0
		}
		if !good {
			t.Errorf("COMMIT %s: response = %+v, status = %s, rows = %q, want all to show one run of the steps %q",
				race.fault, got, status, rows, race.Steps)
		}
	}
	return append(rows, "nobody")[0]
}
