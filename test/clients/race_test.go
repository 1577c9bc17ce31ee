//go:build clients

package race

import (
	"bufio"
	"context"
	"crypto/rand"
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

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

var keys = flag.Int("keys", 10_000, "how many keys the languages race for")

// atOnce is how many keys each program claims at the same time.
const atOnce = 24

// No key runs twice, whatever happens to the cluster. All clients get the same result,
// to the byte. A key that failed or is uncertain for one client is so for all.
func TestRace(t *testing.T) {
	effects := &effects{runs: make([]int, *keys), by: map[string]int{}}
	bank := httptest.NewServer(effects)
	defer bank.Close()
	c := startCluster(t)

	told := map[string][]string{}
	var mu sync.Mutex // guards results
	var racers sync.WaitGroup
	began := time.Now()
	for name, race := range map[string]func(say func(n int, ending string)){
		"go":         func(say func(int, string)) { raceInGo(t, c, bank.URL, say) },
		"python":     c.racer(t, bank.URL, "python3", "worker.py"),
		"asyncio":    c.racer(t, bank.URL, "python3", "worker.py", "async"),
		"typescript": c.racer(t, bank.URL, "node", "worker.js"),
		"java":       c.racer(t, bank.URL, javaProgram(t, "Worker")...),
	} {
		endings := make([]string, *keys)
		told[name] = endings
		racers.Go(func() {
			race(func(n int, ending string) {
				mu.Lock()
				defer mu.Unlock()
				endings[n] = ending
			})
			t.Logf("%s is done after %s", name, time.Since(began).Round(time.Second))
		})
	}

	over := make(chan struct{})
	go func() { racers.Wait(); close(over) }()
	kills, pauses, cuts := c.faults(over)
	<-over
	t.Logf("runs by User-Agent: %v", effects.by)

	wrong := 0
	for n := range *keys {
		want := 1
		if n%50 == 2 {
			want = 2 // the first attempt did not start
		}
		same := told["go"][n] != "" && effects.runs[n] == want
		for _, endings := range told {
			same = same && endings[n] == told["go"][n]
		}
		if !same {
			if wrong++; wrong <= 10 {
				t.Errorf("key %d ran %d times, want %d and the same result for every client:", n, effects.runs[n], want)
				for name, endings := range told {
					t.Errorf("  the %s client got %s", name, endings[n])
				}
			}
		}
	}

	t.Logf("%d keys, %d programs in four languages, %d leaders killed, %d nodes paused, %d times all connections cut: %d wrong, %s",
		*keys, len(told), kills, pauses, cuts, wrong, time.Since(began).Round(time.Second))
	if kills == 0 || pauses == 0 || cuts == 0 {
		t.Error("a kind of fault did not come up: race for more keys")
	}
}

// effects is the guarded work. It counts how often each key runs, and decides how the
// run ends.
type effects struct {
	mu   sync.Mutex // guards runs and by
	runs []int
	by   map[string]int // runs by User-Agent
}

func (e *effects) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/"))
	if err != nil || n < 0 || n >= len(e.runs) {
		http.NotFound(w, r)
		return
	}
	e.mu.Lock()
	e.runs[n]++
	e.by[r.UserAgent()]++
	first := e.runs[n] == 1
	e.mu.Unlock()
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

// effect is the result of a run.
type effect struct {
	Failed     string         `json:"failed"`
	Response   jsontext.Value `json:"response"`
	Broke      bool           `json:"broke"`
	NotStarted bool           `json:"notStarted"`
	Value      jsontext.Value `json:"value"`
}

var errBroke = errors.New("broke")

func raceInGo(t *testing.T, c *cluster, bank string, say func(int, string)) {
	cl, err := c.client()
	if err != nil {
		t.Error(err)
		return
	}
	defer cl.Close()
	work := make(chan int)
	var workers sync.WaitGroup
	for range atOnce {
		workers.Go(func() {
			for n := range work {
				say(n, endingInGo(t.Context(), cl, bank, n))
			}
		})
	}
	for n := range *keys {
		work <- n
	}
	close(work)
	workers.Wait()
}

// endingInGo repeats the guarded call for key n until it has a result.
func endingInGo(ctx context.Context, c *client.Client, bank string, n int) string {
	call := client.Call{Key: fmt.Sprintf("race-%05d", n), Operation: "race", Request: map[string]any{"n": n, "to": "Zoé"}, Wait: time.Minute}
	for {
		out, err := client.Do(ctx, c, call, func(context.Context, client.Attempt) (jsontext.Value, error) {
			res, err := http.Post(fmt.Sprintf("%s/%d", bank, n), "", nil)
			if err != nil {
				return nil, err
			}
			defer res.Body.Close()

			var e effect
			if b, err := io.ReadAll(res.Body); err != nil || json.Unmarshal(b, &e) != nil {
				return nil, errors.Join(errBroke, err)
			}
			switch {
			case e.Failed != "":
				return nil, client.FailedWith(e.Failed, errBroke, e.Response)
			case e.NotStarted:
				return nil, client.NotStarted(errBroke)
			case e.Broke:
				return nil, errBroke
			}
			return e.Value, nil
		})

		var failed *client.FailedError
		switch {
		case err == nil:
			return canonical(`{"value":` + string(out.Value) + `}`)
		case errors.As(err, &failed):
			return canonical(fmt.Sprintf(`{"failed":%q,"response":%s}`, failed.Code, failed.Response))
		case errors.Is(err, client.ErrNotStarted), errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrInFlight):
			continue // nothing ran
		case errors.Is(err, client.ErrUncertain) && !errors.Is(err, client.ErrUnrecorded):
			return `{"error":"idempotency_uncertain"}`
		}
		return err.Error()
	}
}

func canonical(text string) string {
	b, err := idem.Canonical(jsontext.Value(text))
	if err != nil {
		return err.Error() + " in " + text
	}
	return string(b)
}

// racer returns a function that runs a program of the race, which prints "N ENDING" for
// each key.
func (c *cluster) racer(t *testing.T, bank string, program ...string) func(say func(int, string)) {
	return func(say func(int, string)) {
		cmd := c.command(append(program, bank, strconv.Itoa(*keys), strconv.Itoa(atOnce)))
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
			n, ending, _ := strings.Cut(lines.Text(), " ")
			if i, err := strconv.Atoi(n); err == nil && i < *keys {
				say(i, ending)
			}
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("the worker %s failed: %v\n%.4000s", program, err, &stderr)
		}
	}
}
