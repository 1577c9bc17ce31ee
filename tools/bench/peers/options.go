package main

import (
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// options are the command-line options.
type options struct {
	binaries
	oncedArgs string
	commit    string
	systems   []string
	parts     []string
	callers   int // 0: any number
	quick     bool
	rounds    int
	timing    timing
	floorFor  time.Duration
	profiles  string // a folder; "": none
	keep      string // a folder for the filled clusters of the part size
	document  string // "": print only
	targets   string // the page with the table of targets; written only with a document
	readme    string // the page with the summary; written only with a document
	json      string // "": a file in the temporary directory
}

// parse reads the arguments of the command peers or targets.
func parse(command string, args []string) (o options, err error) {
	allParts := append(partNames(), partFloor)
	if command == "targets" {
		for _, p := range longParts {
			allParts = append(allParts, p.name)
		}
	}
	f := flag.NewFlagSet(command, flag.ExitOnError)
	f.StringVar(&o.onced, "onced", "bin/onced", "the binary")
	f.StringVar(&o.etcd, "etcd", "etcd", "the binary of etcd "+etcdVersion+" or newer")
	f.StringVar(&o.valkey, "valkey", "valkey-server", "the binary of Valkey "+valkeyVersion+" or newer")
	f.StringVar(&o.oncedArgs, "onced-args", "", "more arguments for each node, as in \"--snapshot-threshold 8192\"")
	f.StringVar(&o.commit, "commit", "unknown", "the commit that is measured")
	systems := f.String("systems", strings.Join(systemNames, ","), "systems to measure")
	parts := f.String("only", strings.Join(allParts, ","), "parts to measure")
	f.IntVar(&o.callers, "callers", 0, "measure only the rows with so many callers")
	f.BoolVar(&o.quick, "quick", false, "a try: one round of one second each, and no document written")
	f.IntVar(&o.rounds, "rounds", 5, "rounds")
	f.DurationVar(&o.timing.measured, "for", 2*time.Second, "length of each measurement")
	f.DurationVar(&o.timing.warmup, "warmup", 500*time.Millisecond, "warm-up before each")
	f.StringVar(&o.profiles, "profiles", "", "folder for a CPU profile of the Go callers of each row; no document is written")
	f.StringVar(&o.keep, "keep", "", "keep the filled clusters of the part size in this folder, for later runs")
	f.StringVar(&o.document, "document", "", "write each part into this document if all its rows are measured")
	f.StringVar(&o.targets, "targets", "tools/bench/peers/TARGETS.md", "with --document, write the table of targets into this page")
	f.StringVar(&o.readme, "readme", "", "with --document, write a summary of the part guard into this page")
	f.StringVar(&o.json, "o", "", "file for the raw figures, as JSON (default: a new one in the temporary directory)")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.floorFor = 500 * time.Millisecond
	if o.quick {
		o.shorten(f)
	}
	if o.quick || o.profiles != "" {
		o.document = ""
	}
	if o.systems, err = choose("--systems", *systems, systemNames); err != nil {
		return o, err
	}
	if o.parts, err = choose("--only", *parts, allParts); err != nil {
		return o, err
	}
	if f.NArg() > 0 || o.rounds < 1 || o.timing.measured <= 0 || o.timing.warmup < 0 {
		return o, fmt.Errorf("--rounds of 1 or more, --for above zero, and no other arguments: %q", f.Args())
	}
	if len(o.needed(o.parts...)) == 0 && !slices.ContainsFunc(o.parts, func(p string) bool { return !slices.Contains(partNames(), p) }) {
		return o, errors.New("no row matches --only, --systems and --callers together")
	}
	o.onced, err = filepath.Abs(o.onced)
	return o, err
}

// shorten sets the defaults of --quick.
func (o *options) shorten(f *flag.FlagSet) {
	o.floorFor = 200 * time.Millisecond
	given := map[string]bool{}
	f.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if !given["rounds"] {
		o.rounds = 1
	}
	if !given["for"] {
		o.timing.measured = time.Second
	}
	if !given["warmup"] {
		o.timing.warmup = 300 * time.Millisecond
	}
}

func choose(flagName, list string, known []string) ([]string, error) {
	chosen := strings.Split(list, ",")
	for _, name := range chosen {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("%s: %q is none of %s", flagName, name, strings.Join(known, ", "))
		}
	}
	return chosen, nil
}

// steps returns the chosen steps of some parts.
func (o options) steps(parts ...string) []step {
	return slices.DeleteFunc(slices.Clone(plan), func(s step) bool {
		return !slices.Contains(parts, s.part) || o.callers != 0 && o.callers != s.clients
	})
}

// needed returns the systems that must run for some parts.
func (o options) needed(parts ...string) []string {
	needed := map[string]bool{}
	for _, s := range o.steps(parts...) {
		for _, t := range s.turnsOf(o.systems, 0) {
			needed[t.system], needed[storeOf(t.system)] = true, true
		}
	}
	return slices.DeleteFunc(slices.Clone(systemNames), func(name string) bool { return !needed[name] })
}
