package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// BenchmarkExportAndResolve times onced uncertain -o csv and onced resolve --from, on three
// nodes with disks and TLS. Run it with -benchtime 1x.
func BenchmarkExportAndResolve(b *testing.B) {
	for _, keys := range []int{50, 5_000, 50_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			c := startSecureCluster(b)
			c.wantCLISuccess([]string{"ns", "set", "outage"})
			file := filepath.Join(b.TempDir(), "open.csv")
			for round := 0; b.Loop(); round++ {
				b.StopTimer()
				c.makeUncertainKeys(round, keys)
				b.StartTimer()
				export := c.wantCLISuccess([]string{"uncertain", "-n", "outage", "-o", "csv"})
				if err := os.WriteFile(file, fillVerdictsIntoCSV(export), 0o600); err != nil {
					b.Fatal(err)
				}
				c.wantCLISuccess([]string{
					"resolve", "--from", file, "--reason", "the ledger", "--actor", "alice",
					"--yes-all", fmt.Sprint(keys / 2), "-o", "json",
				}, fmt.Sprintf(`"resolved":%d,`, keys))
			}
			b.ReportMetric(float64(b.N*keys)/b.Elapsed().Seconds(), "keys/s")
		})
	}
}

func (n *nodesAPI) makeUncertainKeys(round, keys int) {
	for from := 0; from < keys; from += 1000 {
		var items []map[string]any
		for i := from; i < min(keys, from+1000); i++ {
			sent := fmt.Sprintf("pay-%d-%d", round, i)
			items = append(items, map[string]any{
				"op": "reserve", "key": idem.StoredKey(sent, "alice"), "sentKey": sent, "operation": fmt.Sprintf("POST /orders/%d/pay", i), "lease": "1ms",
			})
		}
		n.batch(0, "outage", items)
	}
	n.awaitUncertainKeys(keys)
}

func (n *nodesAPI) awaitUncertainKeys(keys int) {
	nodetest.Eventually(n.t, "all keys are uncertain", func() bool {
		return strings.HasPrefix(string(n.get(0, "/v1/uncertain?limit=1").raw), fmt.Sprintf(`{"total":%d,`, keys))
	})
}

// fillVerdictsIntoCSV commits half of the rows of an export, and frees the others. It drops the notes.
func fillVerdictsIntoCSV(export string) (file []byte) {
	rows := 0
	for line := range strings.Lines(export) {
		if strings.HasPrefix(line, "ref/") {
			verdict := []string{`,committed,"{""paymentId"":7}",`, ",not_applied,,"}[rows%2]
			line = strings.Replace(line, ",,,", verdict, 1)
			rows++
		}
		if strings.HasPrefix(line, "ref") {
			file = append(file, line...)
		}
	}
	return file
}
