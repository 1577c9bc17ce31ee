package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json/v2"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/onced/onced/internal/lab/nodetest"
)

var (
	searchRecords = flag.Int("search-records", 1_000_000, "BenchmarkSearch: the number of records, a multiple of 10,000")
	searchLoadFor = flag.Duration("search-load-for", 4*time.Second, "BenchmarkSearch: how long each of six runs of the callers takes")
)

// BenchmarkSearch compares onced key ls --search with a listing of all records, and measures
// what a search costs 64 callers. It uses one node with a disk, so the node that searches also
// decides every call. Run it with -benchtime 1x.
func BenchmarkSearch(b *testing.B) {
	n := startSearchBenchNode(b, measuredOnced(b))
	records := *searchRecords

	n.commitOrders(0, records/10)
	tenth := n.measureSearch("tenth-")
	n.commitOrders(records/10, records)
	whole := n.measureSearch("")
	began := time.Now()
	var lines recordCounter
	if err := n.command(b.Context(), &lines, "key", "ls", "-n", "shop", "--all", "-o", "json").Run(); err != nil || int(lines) < records*99/100 {
		b.Fatalf("key ls --all: got about %d records, %v, want %d", lines, err, records)
	}
	listing := time.Since(began).Seconds()

	var alone, beside float64
	for _, searching := range []bool{false, true, true, false, false, true} {
		if searching {
			beside += n.measureOpsDuringSearches() / 3
		} else {
			alone += n.measureGuardedOpsPerSecond() / 3
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(listing, "listing-s")
	b.ReportMetric(whole/listing, "search/listing")
	b.ReportMetric(whole/tenth, "search/tenth")
	b.ReportMetric(alone, "alone-ops/s")
	b.ReportMetric(beside/alone, "beside/alone")
}

type searchBenchNode struct {
	*nodesAPI
	b     *testing.B
	onced string
}

// startSearchBenchNode starts one node with a disk, and with the namespaces shop and load.
func startSearchBenchNode(b *testing.B, onced string) *searchBenchNode {
	port := nodetest.FreePortBlock(b)
	nodetest.StartProgram(b, onced, "dev", "--nodes", "1", "--port", strconv.Itoa(port), "--data-dir", b.TempDir(),
		"-n", "shop,load", "-o", "json").WaitForLine("endpoints")
	return &searchBenchNode{&nodesAPI{t: b, port: [3]int{port}, http: http.DefaultClient}, b, onced}
}

// recordCounter counts the records in JSON, but for the few whose name two writes split.
type recordCounter int

func (c *recordCounter) Write(p []byte) (int, error) {
	*c += recordCounter(bytes.Count(p, []byte(`"key"`)))
	return len(p), nil
}

func (n *searchBenchNode) command(ctx context.Context, stdout io.Writer, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, n.onced, args...)
	cmd.Env, cmd.Stdout = []string{"ONCED_ENDPOINTS=" + n.url(0)}, stdout
	return cmd
}

// commitOrders commits orders as a gateway with a caller rule does: the key is a digest, the path has
// the order's number, and the request id is a UUID.
func (n *searchBenchNode) commitOrders(from, to int) {
	var group errgroup.Group
	group.SetLimit(4)
	for first := from; first < to; first += 1000 {
		group.Go(func() error {
			var keys, reserves, commits []string
			for order := first; order < first+1000; order++ {
				sum := sha256.Sum256([]byte(strconv.Itoa(order)))
				keys = append(keys, fmt.Sprintf("caller:%x", sum))
				reserves = append(reserves, fmt.Sprintf(`{"op":"reserve","key":"caller:%x","operation":"POST /orders/%d/pay",`+
					`"requestHash":"sha256-%[1]x","lease":"10m","correlationId":"%[3]x-%x-%x-%x-%x"}`,
					sum, order, sum[16:20], sum[20:22], sum[22:24], sum[24:26], sum[26:]))
			}
			granted, err := n.batchForFencingTokens(reserves)
			if err != nil {
				return err
			}

			for i, token := range granted {
				commits = append(commits, fmt.Sprintf(
					`{"op":"commit","key":%q,"token":%q,"response":{"status":201,"headers":[],"body":"charged ch_%d"}}`,
					keys[i], token, first+i))
			}
			_, err = n.batchForFencingTokens(commits)
			return err
		})
	}

	if err := group.Wait(); err != nil {
		n.b.Fatal(err)
	}
}

// batchForFencingTokens returns the fencing token of each operation.
func (n *searchBenchNode) batchForFencingTokens(operations []string) (tokens []string, err error) {
	r, err := http.NewRequest(http.MethodPost, n.url(0)+"/v1/namespaces/shop/batch", strings.NewReader(`{"operations":[`+strings.Join(operations, ",")+`]}`))
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Content-Type": {"application/json"}, "Onced-Timeout": {"30s"}}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	var batch struct {
		Results []struct {
			Status int `json:"status"`
			Body   struct {
				Token string `json:"token"`
			} `json:"body"`
		} `json:"results"`
	}
	if err := json.UnmarshalRead(response.Body, &batch); err != nil || len(batch.Results) != len(operations) {
		return nil, fmt.Errorf("a batch got %s: %v", response.Status, err)
	}

	for _, result := range batch.Results {
		if result.Status/100 != 2 {
			return nil, fmt.Errorf("an operation got %d", result.Status)
		}
		tokens = append(tokens, result.Body.Token)
	}
	return tokens, nil
}

var searchOneOrderArgs = []string{"key", "ls", "-n", "shop", "--search", "/orders/701/"}

// measureSearch reports the median of three searches, and the memory that the last has taken.
func (n *searchBenchNode) measureSearch(label string) (seconds float64) {
	var times []float64
	for range 3 {
		var found bytes.Buffer
		cmd := n.command(n.b.Context(), &found, searchOneOrderArgs...)
		allocated, began := n.totalAllocatedBytes(), time.Now()
		peak, err := runWatchingMemory(cmd)
		times = append(times, time.Since(began).Seconds())
		if err != nil || strings.Count(found.String(), "caller:") != 1 {
			n.b.Fatalf("search for one order: got %s, %v, want exactly one record", &found, err)
		}
		n.b.ReportMetric((n.totalAllocatedBytes()-allocated)/1e6, label+"node-allocates-MB")
		n.b.ReportMetric(peak/1e6, label+"command-peak-MB")
	}
	slices.Sort(times)
	n.b.ReportMetric(times[1], label+"search-s")
	return times[1]
}

var (
	peakMemory     = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)
	allocatedBytes = regexp.MustCompile(`(?m)^go_memstats_alloc_bytes_total (\S+)`)
)

// runWatchingMemory returns the most bytes that a command had resident, or 0 without /proc.
// Its rusage would include the memory of this process.
func runWatchingMemory(cmd *exec.Cmd) (peak float64, err error) {
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	ended := make(chan error)
	go func() { ended <- cmd.Wait() }()
	for poll := time.Tick(10 * time.Millisecond); ; {
		select {
		case err := <-ended:
			return peak, err
		case <-poll:
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
			if m := peakMemory.FindSubmatch(status); m != nil {
				kB, _ := strconv.ParseFloat(string(m[1]), 64)
				peak = kB * 1024
			}
		}
	}
}

// totalAllocatedBytes returns the bytes that the node has allocated on its heap since its start.
func (n *searchBenchNode) totalAllocatedBytes() float64 {
	response, err := http.Get(n.url(0) + "/metrics")
	if err != nil {
		n.b.Fatal(err)
	}
	defer response.Body.Close()
	metrics, _ := io.ReadAll(response.Body)
	m := allocatedBytes.FindSubmatch(metrics)
	if m == nil {
		n.b.Fatal("the node does not report its allocations")
	}
	total, _ := strconv.ParseFloat(string(m[1]), 64)
	return total
}

// measureGuardedOpsPerSecond returns the guarded operations that 64 callers finish in a second.
func (n *searchBenchNode) measureGuardedOpsPerSecond() float64 {
	var out bytes.Buffer
	err := n.command(n.b.Context(), &out, "bench", "lifecycle", "-n", "load", "--clients", "64",
		"--warmup", (*searchLoadFor / 8).String(), "--for", searchLoadFor.String(), "-o", "json").Run()
	var result struct {
		Rate float64 `json:"opsPerSecond"`
	}
	if err != nil || json.Unmarshal(out.Bytes(), &result) != nil {
		n.b.Fatalf("onced bench: got %s, %v, want a result in JSON", &out, err)
	}
	return result.Rate
}

// measureOpsDuringSearches measures the callers' rate while one search follows the other.
func (n *searchBenchNode) measureOpsDuringSearches() float64 {
	ctx, stop := context.WithCancel(n.b.Context())
	var searches errgroup.Group
	searches.Go(func() error {
		for ctx.Err() == nil {
			if err := n.command(ctx, nil, searchOneOrderArgs...).Run(); err != nil && ctx.Err() == nil {
				return err
			}
		}
		return nil
	})
	defer func() {
		stop()
		if err := searches.Wait(); err != nil {
			n.b.Errorf("a search beside the callers: %v", err)
		}
	}()
	return n.measureGuardedOpsPerSecond()
}
