package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// timeCommand returns the seconds that a command takes.
func (n *searchBenchNode) timeCommand(stdout io.Writer, args ...string) float64 {
	var stderr strings.Builder
	cmd, began := n.command(n.b.Context(), stdout, args...), time.Now()
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		n.b.Fatalf("onced %s: %v\n%s", args, err, &stderr)
	}
	return time.Since(began).Seconds()
}

// BenchmarkListAll compares onced key ls --all on an idle node with the previous release, in five alternating
// rounds. It reports the median of their ratios, and the highest. Run it with -benchtime 1x.
func BenchmarkListAll(b *testing.B) {
	const records, rounds = 200_000, 5
	released, current := startSearchBenchNode(b, nodetest.ReleasedOnced(b, "newest")), startSearchBenchNode(b, measuredOnced(b))
	released.commitOrders(0, records)
	current.commitOrders(0, records)

	for format, args := range map[string][]string{"table": {"key", "ls", "-n", "shop", "--all"}, "json": {"key", "ls", "-n", "shop", "--all", "-o", "json"}} {
		var ratios, times []float64
		for round := range rounds {
			times = append(times, current.timeCommand(nil, args...))
			ratios = append(ratios, times[round]/released.timeCommand(nil, args...))
		}
		slices.Sort(ratios)
		slices.Sort(times)
		b.ReportMetric(times[rounds/2], format+"-s")
		b.ReportMetric(ratios[rounds/2], format+"/released")
		b.ReportMetric(ratios[rounds-1], format+"/released-highest")
	}
	b.ReportMetric(0, "ns/op")
}

// BenchmarkForget times onced ns forget, and the operations of one caller with and without it. Run it with -benchtime 1x.
func BenchmarkForget(b *testing.B) {
	for _, keys := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			n := startSearchBenchNode(b, measuredOnced(b))
			n.setPolicy("shop", `{"ttl":"1ms","retention":"1ms","keepForever":true}`)
			n.commitOrders(0, keys)
			nodetest.Eventually(b, "all keys are kept", func() bool {
				return bytes.Contains(n.do(0, "POST", "/v1/sweep", `{"limit":1000}`).raw, []byte(`"more":false`))
			})

			n.reportLatencyDuring("alone", func() { sleepFor(2 * time.Second) })
			n.reportLatencyDuring("beside", func() {
				var out bytes.Buffer
				seconds := n.timeCommand(&out, "ns", "forget", "shop", "--before", time.Now().Format(time.RFC3339Nano), "--yes", "-o", "json")
				if !strings.Contains(out.String(), fmt.Sprintf(`"removed":%d`, keys)) {
					b.Errorf("ns forget printed %s, want %d keys removed", &out, keys)
				}
				b.ReportMetric(seconds, "forget-s")
			})
			b.ReportMetric(0, "ns/op")
		})
	}
}

// reportLatencyDuring times the operations of one caller, which rests for 2 ms after each.
func (n *searchBenchNode) reportLatencyDuring(label string, work func()) {
	c, err := client.New(client.WithEndpoints(n.url(0)), client.WithNamespace("load"))
	if err != nil {
		n.b.Fatal(err)
	}
	defer c.Close()

	ctx, stop := context.WithCancel(n.b.Context())
	defer stop()
	measured := make(chan []time.Duration, 1)
	go func() {
		var times []time.Duration
		for ; len(times) == 0 || ctx.Err() == nil; sleepFor(2 * time.Millisecond) {
			call, began := client.Call{Key: fmt.Sprintf("%s-%06d", label, len(times))}, time.Now()
			if _, err := client.Do(n.b.Context(), c, call, func(context.Context, client.Attempt) (bool, error) { return true, nil }); err != nil {
				n.b.Error(err)
			}
			times = append(times, time.Since(began))
		}
		measured <- times
	}()
	work()
	stop()
	times := <-measured
	n.b.ReportMetric(quantileMillis(times, 0.5), label+"-p50-ms")
	n.b.ReportMetric(quantileMillis(times, 0.99), label+"-p99-ms")
}

// BenchmarkReconcileSharedKeys times onced reconcile against three nodes with TLS. All customers number their orders
// alike, and the log names no customer, so the cluster must explain each row of the others. Run it with -benchtime 1x.
func BenchmarkReconcileSharedKeys(b *testing.B) {
	const orders = 10
	for _, customers := range []int{10, 300} {
		b.Run(fmt.Sprint("rows=", orders*customers), func(b *testing.B) {
			c := startSecureCluster(b)
			c.wantCLISuccess([]string{"ns", "set", "outage"})
			log, ledger := "request_id,customer,key,route,status\nfirst,,first-order,POST /pay,201\n", []byte("customer,key,payment_id\nann,first-order,p\n")
			claim := func(customer, key, lease string) map[string]any {
				return map[string]any{
					"op": "reserve", "key": idem.StoredKey(key, customer), "sentKey": key, "operation": "POST /pay", "lease": lease, "correlationId": "id-" + key,
				}
			}
			for order := range orders {
				key := fmt.Sprint("order-", 1000+order)
				claims, commits := []map[string]any{}, []map[string]any{}
				for customer := range customers {
					claims = append(claims, claim(fmt.Sprint("customer-", customer), key, "10m"))
					ledger = fmt.Appendf(ledger, "customer-%d,%s,pay_%d_%d\n", customer, key, order, customer)
				}
				for i, granted := range c.batch(0, "outage", claims) {
					commits = append(commits, map[string]any{"op": "commit", "key": claims[i]["key"], "token": granted.Token})
				}
				c.batch(0, "outage", append(commits, claim("alice", key, "1ms")))
				log += fmt.Sprintf("id-%s,,%[1]s,POST /pay,500\n", key)
			}
			c.awaitUncertainKeys(orders)

			dir := b.TempDir()
			save := func(name, text string) string {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					b.Fatal(err)
				}
				return filepath.Join(dir, name)
			}
			args := []string{
				"reconcile", save("open.csv", c.wantCLISuccess([]string{"uncertain", "-n", "outage", "-o", "csv"})),
				"--log", save("log.csv", log+"last,,last-order,POST /pay,201\n"),
				"--ledger", save("ledger.csv", string(ledger)+"bob,last-order,p\n"), "--ledger-is-authoritative", "--state-column", "none",
			}
			for b.Loop() {
				if verdicts := c.wantCLISuccess(args); strings.Count(verdicts, ",not_applied,") != orders {
					b.Fatalf("want %d times not_applied in:\n%s", orders, verdicts)
				}
			}
		})
	}
}
