// Command benchscale measures onced with different numbers of records and nodes, and
// during failures. It starts real processes with their data on a disk, and prints a
// table. Run it with scripts/bench.sh scale, on a machine that does nothing else. It
// does not fail if a figure is poor.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/docblock"
)

func main() {
	p := fullPlan
	records := flag.String("records", "1000000,20000000", "sizes, in records, smallest first; the largest up to 1000000 is also that of sweep and catch-up")
	nodes := flag.String("nodes", "1,3,5", "cluster sizes to compare")
	quick := flag.Bool("quick", false, "a try of under two minutes, with sizes of 10,000 and 100,000")
	onced := flag.String("onced", "", "the binary (default: built from this project)")
	out := flag.String("o", "", "write the table to this file, not to standard output")
	document := flag.String("document", "", "put the table of a whole run into this document, in the place of its block; not with -quick, -only or -o")
	only := flag.String("only", "", "only these parts, comma-separated: "+strings.Join(partNames(), ", "))
	released := flag.String("released", "", "compare join and sweep at the first size with this binary, and write the rounds as JSON")
	keep := flag.String("keep", "", "with -released or -large: keep the filled clusters in this directory for later runs")
	sweepFor := flag.Duration("sweep-for", 20*time.Second, "with -released: watch each sweep for no longer; a million take minutes")
	rounds := flag.Uint("rounds", 0, "of each measurement (default: 3; with -released, -steady or -large 5; with -quick 1)")
	flag.IntVar(&p.turning, "steady", 0, "instead of the parts: three nodes with so many records, which are removed as fast as they are added; writes JSON")
	flag.IntVar(&p.large, "large", 0, "instead of the parts: one node with so many records")
	flag.Parse()
	if *quick {
		turning, large := p.turning, p.large
		p = quickPlan
		p.turning, p.large = turning, large
		if !given("records") {
			*records = "10000,100000"
		}
	}
	p.released, p.keep, p.sweepFor = *released, *keep, *sweepFor
	if *rounds > 0 {
		p.rounds = int(*rounds)
	} else if (p.released != "" || p.turning+p.large > 0) && !*quick {
		p.rounds = 5
	}
	if *quick || *released != "" || *only != "" || *out != "" || p.turning > 0 {
		*document = ""
	}
	if err := p.set(*records, *nodes, *only, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "benchscale:", err)
		os.Exit(2)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	err := run(ctx, p, *onced, *out, *document)
	if ctx.Err() != nil {
		fmt.Fprintln(os.Stderr, "benchscale: interrupted; every server is ended, the data is removed")
		os.Exit(130)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "benchscale:", err)
		os.Exit(1)
	}
}

func given(name string) (is bool) {
	flag.Visit(func(f *flag.Flag) { is = is || f.Name == name })
	return is
}

// numbers parses a list of rising numbers between least and most.
func numbers(list string, least, most int) ([]int, error) {
	var all []int
	for part := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(part))
		if err != nil || n < least || n > most || len(all) > 0 && n <= all[len(all)-1] {
			return nil, fmt.Errorf("%q is not a rising list of numbers from %d to %d", list, least, most)
		}
		all = append(all, n)
	}
	return all, nil
}

// run measures, and writes the table. In every case it stops all processes and removes
// all data.
func run(ctx context.Context, p plan, onced, out, document string) (err error) {
	dir, err := os.MkdirTemp("", "onced-scale-")
	if err != nil {
		return err
	}
	r := &runner{plan: p, dir: dir, began: time.Now(), onced: onced}
	defer func() {
		r.end()
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if r.fileSystem, err = fileSystem(dir); err != nil {
		return err
	}
	if r.onced, err = binary(ctx, dir, onced); err != nil {
		return err
	}
	table, err := r.report(ctx)
	if err != nil {
		return err
	}
	if out != "" {
		return os.WriteFile(out, []byte(table+"\n"), 0o644)
	}
	fmt.Println(table)
	switch {
	case document == "":
		return nil
	case p.large > 0:
		return docblock.Bench.Write(document, "large", table)
	}
	return docblock.Bench.Write(document, "scale", table)
}

// report measures, and returns the table, or JSON for tools/bench/peers.
func (r *runner) report(ctx context.Context) (_ string, err error) {
	var got any
	switch {
	case r.released != "":
		got, err = r.compare(ctx)
	case r.turning > 0:
		got, err = r.steadyState(ctx)
	case r.large > 0:
		err = r.largeNode(ctx)
	default:
		err = r.all(ctx)
	}
	if got == nil {
		return r.table.markdown(r.setting()), err
	}
	if err != nil {
		return "", err
	}
	b, err := json.Marshal(got)
	return string(b), err
}

// binary returns the path of the server, and builds it if named is empty.
func binary(ctx context.Context, dir, named string) (string, error) {
	if named != "" {
		return filepath.Abs(named)
	}
	path := filepath.Join(dir, "onced")
	out, err := exec.CommandContext(ctx, "go", "build", "-o", path, "github.com/onced/onced/cmd/onced").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build: %w\n%s", err, out)
	}
	return path, nil
}
