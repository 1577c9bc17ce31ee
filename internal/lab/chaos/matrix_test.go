package chaos

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestSelectingCells(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]string{
		"files":              "files/failing/leader files/failing/follower",
		"syncs/slow":         "syncs/slow/leader syncs/slow/follower syncs/slow/leader-of-5 syncs/slow/all",
		"http-port/*/leader": "http-port/slow/leader http-port/hanging/leader http-port/failing/leader",
	} {
		cells, err := SelectCells([]string{pattern})
		var names []string
		for _, c := range cells {
			names = append(names, c.Name())
		}
		if got := strings.Join(names, " "); err != nil || got != want {
			t.Errorf("SelectCells(%q) = %s, error %v; want %s", pattern, got, err, want)
		}
	}
	if _, err := SelectCells([]string{"files", "sync"}); err == nil || !strings.Contains(err.Error(), `"sync"`) {
		t.Errorf("SelectCells with the misspelt row sync: error = %v, want one that names it", err)
	}
	sampled := map[string]bool{}
	for seed := range uint64(200) {
		for _, c := range SampleCells(Cells(), 4, seed) {
			sampled[c.Name()] = true
		}
	}
	if len(sampled) != len(Cells()) {
		t.Errorf("200 samples reach %d cells, want all %d", len(sampled), len(Cells()))
	}
}

func TestTheTableHasEveryCell(t *testing.T) {
	t.Parallel()
	r := &MatrixReport{}
	for i, c := range Cells() {
		r.Results = append(r.Results, &CellResult{Cell: c, LongestGap: time.Duration(100+i) * time.Second})
	}
	table := r.Markdown()
	for i, c := range Cells() {
		if strings.Count(table, fmt.Sprintf("%d.0", 100+i)) != 1 {
			t.Errorf("the figure of %s is not exactly once in the table:\n%s", c.Name(), table)
		}
	}
	r.Results[3].addFailure("no write")
	if !strings.HasPrefix(r.Verdict(), "FAIL") {
		t.Errorf("verdict with a failed cell = %s, want FAIL", r.Verdict())
	}
}

func FuzzDNSResponse(f *testing.F) {
	query := "\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x02n1\x07cluster\x04test\x00\x00\x01\x00\x01"
	addresses := map[string]netip.Addr{"n1": netip.MustParseAddr("10.99.0.1")}
	if r := dnsResponse([]byte(query), addresses); net.IP(r[len(r)-4:]).String() != "10.99.0.1" {
		f.Fatalf("DNS response for n1 = %x, want the address 10.99.0.1", r)
	}
	f.Add([]byte(query))
	f.Add([]byte(query[:14]))
	f.Fuzz(func(t *testing.T, query []byte) {
		if r := dnsResponse(query, addresses); r != nil && string(r[:2]) != string(query[:2]) {
			t.Errorf("the response %x does not have the id of its query", r)
		}
	})
}
