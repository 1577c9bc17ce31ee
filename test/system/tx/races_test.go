package txtest

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

var long = os.Getenv("ONCED_LONG") == "1"

// length returns the number of rounds, and of races in each.
func length() (rounds, races int) {
	if long {
		return 20, 15
	}
	return 4, 5
}

func TestRaces(t *testing.T) {
	each(t, adapters, func(t *testing.T, a adapter) { races(t, newRig(t, false), a, a) })
}

// The short run takes one adapter of each language.
func TestThroughPgBouncer(t *testing.T) {
	some := slices.DeleteFunc(slices.Clone(adapters), func(a adapter) bool {
		return !long && !slices.Contains([]string{"pgx", "sqlalchemy-async+asyncpg", "prisma", "jdbc"}, a.name)
	})
	each(t, some, func(t *testing.T, a adapter) {
		r := newRig(t, true)
		awkwardTable(t, a, r)
		races(t, r, a, a)
	})
}

// In each language, each released client finishes what a new one of the next language began, and the reverse.
func TestRacesWithReleasedClients(t *testing.T) {
	releases := []string{newestRelease}
	if long {
		releases = append(releases, release010, release020)
	}
	for old, today := range map[adapter]adapter{
		{name: "database/sql", language: "go"}:              {name: "sqlalchemy+psycopg", language: "python"},
		{name: "psycopg", language: "python", single: true}: {name: "prisma", language: "node"},
		{name: "pg", language: "node"}:                      {name: "pgx", language: "go"},
	} {
		for _, release := range releases {
			old := old
			old.release = release
			name := old.language + " of " + release
			t.Run(name+" first", func(t *testing.T) { t.Parallel(); races(t, newRig(t, false), old, today) })
			t.Run(name+" second", func(t *testing.T) { t.Parallel(); races(t, newRig(t, false), today, old) })
		}
	}
}

// race is one key whose first attempt meets a fault at COMMIT.
type race struct {
	request
	fate         string
	commit       *commit
	first, retry <-chan response
}

// round says what else happens to its races.
type round struct {
	killed bool // the process of the first attempts
	raced  bool // the retries are waiting at the markers when the fault comes
}

func races(t *testing.T, r *rig, first, second adapter) {
	rounds, keys := length()
	doomed, other, writers := r.start(t, first), r.start(t, second), map[string]int{}
	for i := range rounds {
		round := round{killed: i%2 == 1, raced: i%4 >= 2}
		if doomed.cmd.ProcessState != nil {
			doomed = r.start(t, first)
		}
		all := r.reachCommit(t, doomed, i, keys)

		if round.raced {
			r.outliveLeases()
			for _, race := range all {
				race.retry = other.send(race.again())
			}
			eventually(t, "the retries wait", func() bool { return r.waiting() == keys })
		}

		if round.killed {
			doomed.kill()
		}
		for _, race := range all {
			r.strike(t, race, round)
		}

		asksMarker := !first.single && first.release != release010
		hasWindow := first.release != release010 || first.language == "node"
		for race, told := range r.collect(t, all, round, asksMarker, hasWindow) {
			writers[r.settle(t, race, append(told, other.call(t, race.again())))]++
		}
	}

	t.Logf("%d races; the row was written by %v", rounds*keys, writers)
	if writers["first"] == 0 || writers["retry"] == 0 || writers["nobody"] == 0 {
		t.Errorf("writers of the rows = %v, want some races each for first, retry and nobody", writers)
	}
}

func (race *race) again() request {
	return request{Key: race.Key, Receipt: "retry", Steps: race.Steps}
}

func (race *race) fails() bool { return slices.Contains(race.Steps, "fail") }

// reachCommit starts first attempts, and returns when all have sent their COMMIT. Every fifth reports a failure.
func (r *rig) reachCommit(t *testing.T, w *worker, round, races int) (all []*race) {
	var traps []<-chan *commit
	for i := range races {
		race := &race{
			request: request{Key: fmt.Sprintf("order-%03d%03d", round, i), Receipt: "first", Steps: []string{"insert"}},
			fate:    []string{"lost", "cut while sent", "unanswered", "late"}[(i+round)%4],
		}
		if i%5 == 4 {
			race.Steps = append(race.Steps, "fail")
		}
		traps = append(traps, r.proxy.trap(race.Key))
		race.first, all = w.send(race.request), append(all, race)
	}
	for i, race := range all {
		race.commit = trapped(t, race.Key, traps[i], race.first)
	}
	return all
}

// strike applies the race's fault to its held COMMIT.
func (r *rig) strike(t *testing.T, race *race, round round) {
	switch race.fate {
	case "lost":
		race.commit.cut()
	case "cut while sent":
		race.commit.deliver(false)
	case "unanswered":
		race.commit.deliver(true)
	case "late": // it arrives when its sender has begun to ask what happened
		race.commit.caller.Close()
		eventually(t, "the first attempt checks its marker", func() bool { return round.killed || len(race.first) > 0 || r.waiting() > 0 })
		race.commit.deliver(true)
	}
}

// collect returns the responses so far. An attempt that can ask the marker must not be in doubt, and
// one that is in doubt must name its window.
func (r *rig) collect(t *testing.T, all []*race, round round, asks, hasWindow bool) map[*race][]response {
	told := map[*race][]response{}
	for _, race := range all {
		told[race] = nil
		if round.raced {
			told[race] = append(told[race], receive(t, "the retry of "+race.Key, race.retry))
		}
		if round.killed {
			continue
		}
		first := receive(t, "the first attempt of "+race.Key, race.first)
		switch {
		case first.Result == "ok", first.Result == "Failed":
			told[race] = append(told[race], first)
		case round.raced && (first.Result == "Unrecorded" || first.Result == "Uncertain"): // it has lost its claim
		case first.Result == "NotStarted" && len(r.receipts(race.Key)) == 0:
		case first.Result == "Uncertain" && first.Window == hasWindow && (!asks || race.fate == "late"):
		default:
			t.Errorf("round %+v, COMMIT %s: first attempt = %+v with the rows %q, want an outcome, "+
				"NotStarted without rows, or Uncertain with Window = %v if it cannot check the marker",
				round, race.fate, first, r.receipts(race.Key), hasWindow)
		}
	}
	r.outliveLeases()
	return told
}

// settle checks that all responses agree with the database and the cluster, and returns who wrote the row.
func (r *rig) settle(t *testing.T, race *race, told []response) (writer string) {
	rows, status := r.receipts(race.Key), r.status(t, race.Key)
	for _, got := range told {
		good := status == "committed" && got.Result == "ok" && slices.Equal(rows, []string{got.Value})
		if race.fails() {
			good = status == "failed" && got.Result == "Failed" && len(rows) == 0
		}
		if !good {
			t.Errorf("COMMIT %s: response = %+v, status = %s, rows = %q, want all to show one run of the steps %q",
				race.fate, got, status, rows, race.Steps)
		}
	}
	return append(rows, "nobody")[0]
}
