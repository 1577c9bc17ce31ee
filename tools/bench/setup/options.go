// Package setup has what all parts of the benchmark share: the command line, and the machine.
package setup

import (
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/internal/lab/docblock"
	"github.com/onced/onced/tools/bench/host"
)

// Options say what is measured, and where the figures go. A zero leaves the choice to each part.
type Options struct {
	Onced, Against string // absolute paths; Against may be ""
	Baseline       string // the release that the part archive compares with
	OncedArgs      []string
	Etcd, Valkey   string
	Commit         string

	Only, Systems []string
	Callers       int
	Records       []int

	Quick       bool
	Rounds      int
	For, Warmup time.Duration
	Cores       float64
	MakeFor     time.Duration
	MakeOnly    bool

	Profiles, Keep, Disks string // folders
	Document, JSON        string // files
	Summary               string // docs/reference/benchmarks.md, if that is the Document

	Dir     string // for all data of the run
	Machine host.Machine
}

// Flags returns the flags that set the options.
func (o *Options) Flags() *flag.FlagSet {
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&o.Onced, "onced", "bin/onced", "the `binary` that is measured")
	f.StringVar(&o.Against, "against", "",
		"compare with this `binary` of onced instead of the peers, and with the clients in the folder source beside it")
	f.StringVar(&o.Baseline, "baseline", "",
		"the `binary` whose backups the part archive compares with (scripts/bench.sh builds 0.3.0)")
	f.Func("onced-args", "more `arguments` for each node", func(s string) error {
		o.OncedArgs = strings.Fields(s)
		return nil
	})
	f.StringVar(&o.Etcd, "etcd", "etcd", "the `binary` of etcd")
	f.StringVar(&o.Valkey, "valkey", "valkey-server", "the `binary` of Valkey")
	f.StringVar(&o.Commit, "commit", "unknown", "the `commit` that is measured")

	f.Func("only", "these `parts`, instead of those named before the flags", nameListParser(&o.Only))
	f.Func("systems", "only these `systems`, named as in the tables", nameListParser(&o.Systems))
	f.IntVar(&o.Callers, "callers", 0, "only the rows with so many callers")
	f.Func("records", "rising `numbers` of records for depth; one number for steady, upkeep, archive, count and bytes",
		numberListParser(&o.Records, 1_000, 2_000_000_000))

	f.BoolVar(&o.Quick, "quick", false, "a trial: one short round with few records")
	f.IntVar(&o.Rounds, "rounds", 0, "rounds of each measurement")
	f.DurationVar(&o.For, "for", 0, "time of each system in a round beside the peers (default 1.2s, in distance 3s); "+
		"of an overload, a step of goodput, or the part life")
	f.DurationVar(&o.Warmup, "warmup", 0, "warm-up before each (default 400ms, in distance 6s)")
	f.Float64Var(&o.Cores, "cores", 0,
		"how much of a core each node gets under a load that does not wait (default: by the part)")

	f.StringVar(&o.Profiles, "profiles", "", "a `folder` for profiles of the Go callers of each part beside the peers")
	f.StringVar(&o.Keep, "keep", "", "a `folder` that keeps the records of archive, count and bytes "+
		"for later runs within a day, which add to them; on the disk of TMPDIR")
	f.DurationVar(&o.MakeFor, "make-for", 0,
		"make those records for at most so long, and measure with as many as there are")
	f.BoolVar(&o.MakeOnly, "make-only", false, "make those records in --keep, and measure nothing")
	f.StringVar(&o.Disks, "disks", "", "the `folder` with the small disks n1, n2 and n3 of the part age")
	f.StringVar(&o.Document, "document", "", "the `page` that gets each whole table, "+
		"except with --quick, --against or --profiles; with docs/reference/benchmarks.md "+
		"they go beside their code, and it gets the main figures")
	f.StringVar(&o.JSON, "o", "", "the `file` for the raw figures beside the peers (default: a new one in TMPDIR), "+
		"or for the samples of the part life")
	return f
}

// Complete checks the options after the flags were parsed, and sets those that follow from them.
func (o *Options) Complete() (err error) {
	if o.Rounds < 0 || o.For < 0 || o.Warmup < 0 || o.MakeFor < 0 {
		return errors.New("--rounds, --for, --warmup and --make-for cannot be negative")
	}
	if o.MakeOnly && o.Keep == "" {
		return errors.New("--make-only needs --keep")
	}
	if o.Cores != 0 && !(o.Cores >= 0.01 && o.Cores <= 1000) {
		return errors.New("--cores must be from 0.01 to 1000")
	}

	if o.Quick && o.Rounds == 0 {
		o.Rounds = 1
	}
	if o.Quick || o.Against != "" || o.Profiles != "" {
		o.Document = ""
	}
	if filepath.Base(o.Document) == "benchmarks.md" {
		o.Summary = o.Document
	}

	if o.Against != "" {
		if o.Against, err = filepath.Abs(o.Against); err != nil {
			return err
		}
	}
	o.Onced, err = filepath.Abs(o.Onced)
	return err
}

// Publish prints a table. If it is whole, it also replaces the block with that name in the document.
func (o *Options) Publish(name, body string, whole bool) error {
	fmt.Println(body)
	if o.Document == "" || !whole {
		return nil
	}
	return docblock.Bench.Write(o.Document, name, body)
}

// Root returns the folder of the repository that has the Summary.
func (o *Options) Root() string { return filepath.Join(filepath.Dir(o.Summary), "..", "..") }

// Page returns the page with the tables of a package of the benchmark.
func Page(root, pkg string) string { return filepath.Join(root, "tools/bench", pkg, "README.md") }

// ForPackage returns the options for a package of the benchmark. With a Summary, its tables go into its own page.
func (o Options) ForPackage(pkg string) Options {
	if o.Summary != "" {
		o.Document = Page(o.Root(), pkg)
	}
	return o
}

// PublishHeadline puts a figure into the Summary, with a link to its section in the Document. Figures of
// another commit or machine are removed from there.
func (o *Options) PublishHeadline(figure, measured, anchor string) error {
	if o.Summary == "" {
		return nil
	}
	page, err := filepath.Rel(filepath.Dir(o.Summary), o.Document)
	if err != nil {
		return err
	}
	head := fmt.Sprintf("All figures are of commit `%s`, on this machine: %s.\n\n"+
		"| figure | measured | |\n|---|--:|---|\n", o.Commit, o.Machine.Name())
	row := fmt.Sprintf("| %s | %s | [method](%s#%s) |\n", figure, measured, page, anchor)
	return docblock.Bench.WriteRowResettingOnNewHead(o.Summary, "summary", head, row)
}

func nameListParser(into *[]string) func(string) error {
	return func(list string) error {
		*into = strings.Split(list, ",")
		return nil
	}
}

// numberListParser parses a list of rising numbers between least and most.
func numberListParser(into *[]int, least, most int) func(string) error {
	return func(list string) error {
		var all []int
		for word := range strings.SplitSeq(list, ",") {
			n, err := strconv.Atoi(strings.TrimSpace(word))
			if err != nil || n < least || n > most || len(all) > 0 && n <= all[len(all)-1] {
				return fmt.Errorf("not a rising list of numbers from %d to %d", least, most)
			}
			all = append(all, n)
		}
		*into = all
		return nil
	}
}
