//go:build clients

package race

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

var keyCount = flag.Int("keys", 10_000, "how many keys the languages race for")

// keysAtOnce is how many keys each program claims at the same time.
const keysAtOnce = 24

// No key runs twice, whatever happens to the cluster. All clients get the same result,
// to the byte. A key that failed or is uncertain for one client is so for all.
func TestRacingClientsOfAllLanguagesRunEachKeyOnce(t *testing.T) {
	effects := &countingService{runs: make([]int, *keyCount), runsByAgent: map[string]int{}, lastKeysMayRun: make(chan struct{})}
	bank := httptest.NewServer(effects)
	defer bank.Close()
	runLastKeys := sync.OnceFunc(func() { close(effects.lastKeysMayRun) })
	defer runLastKeys()
	c := startProxiedCluster(t)

	results := map[string][]string{}
	var mu sync.Mutex // guards results
	var racers sync.WaitGroup
	began := time.Now()
	for name, race := range map[string]func(report func(n int, result string)){
		"go":         func(report func(int, string)) { runGoWorker(t, c, bank.URL, report) },
		"python":     c.newRaceProgramRunner(t, bank.URL, "python3", "worker.py"),
		"asyncio":    c.newRaceProgramRunner(t, bank.URL, "python3", "worker.py", "async"),
		"typescript": c.newRaceProgramRunner(t, bank.URL, "node", "worker.js"),
		"java":       c.newRaceProgramRunner(t, bank.URL, compileJavaProgram(t, "Worker")...),
	} {
		byKey := make([]string, *keyCount)
		results[name] = byKey
		racers.Go(func() {
			race(func(n int, result string) {
				mu.Lock()
				defer mu.Unlock()
				byKey[n] = result
			})
			t.Logf("%s is done after %s", name, time.Since(began).Round(time.Second))
		})
	}

	done := make(chan struct{})
	go func() { racers.Wait(); close(done) }()
	kills, pauses, cuts := c.injectFaults(done, runLastKeys)
	<-done
	t.Logf("runs by User-Agent: %v", effects.runsByAgent)

	wrong := 0
	for n := range *keyCount {
		want := 1
		if n%50 == 2 {
			want = 2 // the first attempt did not start
		}
		same := results["go"][n] != "" && effects.runs[n] == want
		for _, byKey := range results {
			same = same && byKey[n] == results["go"][n]
		}
		if !same {
			if wrong++; wrong <= 10 {
				t.Errorf("key %d ran %d times, want %d and the same result for every client:", n, effects.runs[n], want)
				for name, byKey := range results {
					t.Errorf("  the %s client got %s", name, byKey[n])
				}
			}
		}
	}

	t.Logf("%d keys, %d programs in four languages, %d leaders killed, %d nodes paused, %d times all connections cut: %d wrong, %s",
		*keyCount, len(results), kills, pauses, cuts, wrong, time.Since(began).Round(time.Second))
	if kills == 0 || pauses == 0 || cuts == 0 {
		t.Error("a kind of fault did not come up")
	}
}

// countingService is the guarded work. It counts how often each key runs, and decides how the
// run ends.
type countingService struct {
	mu          sync.Mutex // guards runs and runsByAgent
	runs        []int
	runsByAgent map[string]int // runs by User-Agent

	// The last quarter of the keys waits for the last kind of fault, so that no machine is too fast to meet all kinds.
	lastKeysMayRun chan struct{}
}

func (s *countingService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/"))
	if err != nil || n < 0 || n >= len(s.runs) {
		http.NotFound(w, r)
		return
	}
	if n >= len(s.runs)*3/4 {
		<-s.lastKeysMayRun
	}

	s.mu.Lock()
	s.runs[n]++
	s.runsByAgent[r.UserAgent()]++
	first := s.runs[n] == 1
	s.mu.Unlock()
	switch {
	case n%50 == 0:
		fmt.Fprintf(w, `{"failed":"declined","response":{"limit":%d.5}}`, n)
	case n%50 == 1:
		fmt.Fprint(w, `{"broke":true}`)
	case n%50 == 2 && first:
		fmt.Fprint(w, `{"notStarted":true}`)
	default:
		fmt.Fprintf(w, `{"value":{"receipt":%q,"to":"Zoé 😀","amount":%d.1}}`, rand.Text(), n)
	}
}

type workInstruction struct {
	Failed     string         `json:"failed"`
	Response   jsontext.Value `json:"response"`
	Broke      bool           `json:"broke"`
	NotStarted bool           `json:"notStarted"`
	Value      jsontext.Value `json:"value"`
}

var errWorkFailed = errors.New("broke")

func runGoWorker(t *testing.T, c *proxiedCluster, bank string, report func(int, string)) {
	cl, err := c.newGoClient()
	if err != nil {
		t.Error(err)
		return
	}
	defer cl.Close()
	work := make(chan int)
	var workers sync.WaitGroup
	for range keysAtOnce {
		workers.Go(func() {
			for n := range work {
				report(n, guardedCallUntilResult(t.Context(), cl, bank, n))
			}
		})
	}
	for n := range *keyCount {
		work <- n
	}
	close(work)
	workers.Wait()
}

// guardedCallUntilResult repeats the guarded call for key n until it has a result.
func guardedCallUntilResult(ctx context.Context, c *client.Client, bank string, n int) string {
	call := client.Call{Key: fmt.Sprintf("race-%05d", n), Operation: "race", Request: map[string]any{"n": n, "to": "Zoé"}, Wait: time.Minute}
	for {
		out, err := client.Do(ctx, c, call, func(context.Context, client.Attempt) (jsontext.Value, error) {
			res, err := http.Post(fmt.Sprintf("%s/%d", bank, n), "", nil)
			if err != nil {
				return nil, err
			}
			defer res.Body.Close()

			var e workInstruction
			if b, err := io.ReadAll(res.Body); err != nil || json.Unmarshal(b, &e) != nil {
				return nil, errors.Join(errWorkFailed, err)
			}
			switch {
			case e.Failed != "":
				return nil, client.FailedWith(e.Failed, errWorkFailed, e.Response)
			case e.NotStarted:
				return nil, client.NotStarted(errWorkFailed)
			case e.Broke:
				return nil, errWorkFailed
			}
			return e.Value, nil
		})

		var failed *client.FailedError
		switch {
		case err == nil:
			return canonicalJSON(`{"value":` + string(out.Value) + `}`)
		case errors.As(err, &failed):
			return canonicalJSON(fmt.Sprintf(`{"failed":%q,"response":%s}`, failed.Code, failed.Response))
		case errors.Is(err, client.ErrNotStarted), errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrInFlight):
			continue // nothing ran
		case errors.Is(err, client.ErrUncertain) && !errors.Is(err, client.ErrUnrecorded):
			return `{"error":"idempotency_uncertain"}`
		}
		return err.Error()
	}
}

func canonicalJSON(text string) string {
	b, err := idem.Canonical(jsontext.Value(text))
	if err != nil {
		return err.Error() + " in " + text
	}
	return string(b)
}

// newRaceProgramRunner returns a function that runs a program of the race, which prints "N ENDING" for
// each key.
func (c *proxiedCluster) newRaceProgramRunner(t *testing.T, bank string, program ...string) func(report func(int, string)) {
	return func(report func(int, string)) {
		cmd := c.commandWithClusterEnv(append(program, bank, strconv.Itoa(*keyCount), strconv.Itoa(keysAtOnce)))
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Error(err)
			return
		}

		lines := bufio.NewScanner(out)
		for lines.Scan() {
			n, result, _ := strings.Cut(lines.Text(), " ")
			if i, err := strconv.Atoi(n); err == nil && i < *keyCount {
				report(i, result)
			}
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("the worker %s failed: %v\n%.4000s", program, err, &stderr)
		}
	}
}
