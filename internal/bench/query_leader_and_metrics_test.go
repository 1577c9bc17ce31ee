package bench

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

// The values that the nodes report about themselves.
func TestLeaderAndCPUTimeAreReadFromTheServers(t *testing.T) {
	t.Parallel()
	node := func(id, leader string, start, cpu, mallocs *atomic.Int64) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Onced-Node", id)
			switch r.URL.Path {
			case "/v1/cluster":
				leads := "null"
				if leader != "" {
					leads = strconv.Quote(leader)
				}
				_, _ = w.Write([]byte(`{"leader":` + leads + `,"nodes":[{"id":"n9","httpAddress":"http://nine:1"}]}`))
			case "/metrics":
				if start == nil {
					_, _ = w.Write([]byte("# nothing\n"))
					return
				}
				_, _ = w.Write([]byte("process_start_time_seconds " + strconv.Itoa(int(start.Load())) + "\nprocess_cpu_seconds_total " +
					strconv.Itoa(int(cpu.Add(1))) + ".5\ngo_memstats_mallocs_total " + strconv.Itoa(int(mallocs.Add(1))) + "\n"))
			}
		}))
		t.Cleanup(s.Close)
		return s.URL
	}

	var start, cpu, mallocs, otherStart, otherCPU, otherMallocs atomic.Int64
	start.Store(1000)
	otherStart.Store(1000) // in the same tick
	otherCPU.Store(500)
	a, b := node("n1", "n2", &start, &cpu, &mallocs), node("n2", "n2", &start, &cpu, &mallocs)
	c, d, e := node("n3", "n9", &otherStart, &otherCPU, &otherMallocs), node("n4", "", nil, nil, nil), node("n5", "n2", nil, nil, nil)

	for _, want := range []struct {
		from   []string
		leader string
	}{
		{[]string{a, b, e}, b},
		{[]string{"http://127.0.0.1:1", a, b}, b},
		{[]string{c}, "http://nine:1"},
		{[]string{d, a, b}, b},
		{[]string{d}, ""},
	} {
		got, err := Leader(t.Context(), nil, "", want.from)
		if want.leader == "" {
			if err == nil || errors.Is(err, ErrNoResponse) {
				t.Errorf("Leader of a cluster without one = %v, %v; want an error other than ErrNoResponse", got, err)
			}
			continue
		}
		if err != nil || got[0] != want.leader {
			t.Errorf("Leader(%v) = %v, %v; want %s first", want.from, got, err, want.leader)
		}
	}

	if _, err := Leader(t.Context(), nil, "", []string{"http://127.0.0.1:1"}); !errors.Is(err, ErrNoResponse) {
		t.Errorf("Leader without a server: error = %v, want ErrNoResponse", err)
	}
	if err := CheckAnyResponds(t.Context(), nil, []string{"http://127.0.0.1:1"}); !errors.Is(err, ErrNoResponse) {
		t.Errorf("CheckAnyResponds without a server: error = %v, want ErrNoResponse", err)
	}
	if err := CheckAnyResponds(t.Context(), nil, []string{"http://127.0.0.1:1", a}); err != nil {
		t.Error(err)
	}

	readCPU := CPUOfServers(nil, "", []string{a, b, c})
	first, err := readCPU()
	if err != nil {
		t.Fatal(err)
	}
	// a and b are the same process.
	assertInRange(t, "the servers' CPU time in seconds", first.Seconds(), 504, 520)
	if second, err := readCPU(); err != nil || second-first != 2*time.Second {
		t.Errorf("the servers' CPU time is %v, then %v, %v; want 2s more, one for each process", first, second, err)
	}
	if _, err := CPUOfServers(nil, "", []string{a, d})(); err == nil {
		t.Error("CPUOfServers succeeded although a node reports no CPU time")
	}
}
