//go:build linux

package reconcile

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/triage"
)

// BenchmarkRun joins files on disk. The log and the ledger have 20 rows for each uncertain key.
// peak-MB is that of the whole process so far, so the sizes ascend.
func BenchmarkRun(b *testing.B) {
	for _, keys := range []int{5_000, 50_000} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			dir := b.TempDir()
			writeExportLogAndLedger(b, dir, keys)
			for b.Loop() {
				result := mustReconcile(b, Input{
					Export: openInputFile(b, dir, "open"), Log: openInputFile(b, dir, "log"),
					Ledger: openInputFile(b, dir, "ledger"), Authoritative: true, StateColumn: NoStateColumn,
				})
				if err := result.WriteCSV(io.Discard); err != nil {
					b.Fatal(err)
				}
				verdicts := map[string]int{}
				for _, row := range result.Rows {
					verdicts[row.Verdict]++
				}
				if verdicts["committed"] != keys/2 || verdicts["not_applied"] != keys/2 {
					b.Fatalf("verdicts = %v, want %d each of committed and not_applied", verdicts, keys/2)
				}
			}
			var usage syscall.Rusage
			if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(usage.Maxrss)/1000, "peak-MB")
		})
	}
}

func openInputFile(b *testing.B, dir, name string) File {
	file, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { file.Close() })
	return File{file, name, exportTime}
}

func writeExportLogAndLedger(b *testing.B, dir string, keys int) {
	create := func(name string) (*bufio.Writer, func()) {
		file, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			b.Fatal(err)
		}
		out := bufio.NewWriter(file)
		return out, func() { out.Flush(); file.Close() }
	}

	log, closeLog := create("log")
	defer closeLog()
	ledger, closeLedger := create("ledger")
	defer closeLedger()
	export, closeExport := create("open")
	defer closeExport()

	fmt.Fprintln(log, "request_id,customer,key,route,status")
	fmt.Fprintln(ledger, "customer,key,payment_id")
	var records []idem.Record
	for i := range 20 * keys {
		mixed := uint64(i) * 0x9e3779b97f4a7c15
		id, customer, route := fmt.Sprintf("%032x", mixed), fmt.Sprint("customer-", i%9973), fmt.Sprintf("POST /orders/%d/pay", i)
		key, status := fmt.Sprintf("%08x-%04x-4000-8000-%012x", mixed>>32, i&0xffff, mixed>>16), 201
		if i%20 == 10 {
			status = 500
			records = append(records, idem.Record{
				Namespace: "shop", Key: idem.StoredKey(key, customer), SentKey: key, Token: "1", Version: 2,
				Operation: route, CorrelationID: id,
			})
		}
		fmt.Fprintf(log, "%s,%s,%s,%s,%d\n", id, customer, key, route, status)
		if i%40 == 10 { // it did not run, and the ledger has an effect from before the log
			key = fmt.Sprint("earlier-", i)
		}
		fmt.Fprintf(ledger, "%s,%s,pay_%d\n", customer, key, i)
	}

	if _, err := triage.Export(export, records, exportTime); err != nil {
		b.Fatal(err)
	}
}
