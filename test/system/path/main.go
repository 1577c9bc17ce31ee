// Command chaospath runs the whole path from a caller to a ledger under faults, and lets
// the ledger judge. It needs Linux. Start it with scripts/chaos.sh path, which provides
// its programs; README.md describes the run.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

type options struct {
	seed      uint64
	seeds     int // of a comparison, from seed upwards
	length    time.Duration
	rounds    int
	rate      int
	outage    time.Duration
	guards    []string // the tiers that claim keys
	faultList string
	faults    []fault
	comparing bool

	respondEarly bool

	self, source     string // this program, and the root of the repository
	binary, release  string // release is a folder of scripts/install/released.sh
	ormPython        string
	ormModules       string
	consumer         string // its class path
	commit, document string
	command          string // repeats the run
}

func parseOptions(mode string, args []string) (o options, err error) {
	o.comparing = mode == "path-compare"
	flags := flag.NewFlagSet("scripts/chaos.sh "+mode, flag.ExitOnError)
	if o.comparing { // the number of faults must not depend on a system's speed
		flags.IntVar(&o.seeds, "seeds", 5, "run each system with so many seeds, from $SEED upwards")
	} else {
		flags.DurationVar(&o.length, "for", 2*time.Minute, "inject faults for at least this long")
		flags.DurationVar(&o.outage, "outage", 70*time.Second, "how long all nodes are down, once in the run; 0 leaves that out")
		flags.BoolVar(&o.respondEarly, "respond-early", false, "give the gateways that setting, and add the fault kill-recording")
	}
	flags.IntVar(&o.rounds, "rounds", 1, "inject each fault at least so often, however long that takes")
	flags.IntVar(&o.rate, "rate", 30, "new orders a second")
	flags.StringVar(&o.faultList, "faults", "all", "kinds, targets or both, as in kill,ledger,pause:gateway")
	flags.Uint64Var(&o.seed, "seed", 1, "decides the orders and the faults (the script passes $SEED)")

	flags.StringVar(&o.binary, "onced", "", "the binary to test (set by the script)")
	flags.StringVar(&o.release, "release", "", "the release to upgrade from (set by the script)")
	flags.StringVar(&o.ormPython, "orm-python", "", "a Python with SQLAlchemy (set by the script)")
	flags.StringVar(&o.ormModules, "orm-modules", "", "a node_modules with Drizzle (set by the script)")
	flags.StringVar(&o.consumer, "consumer", "", "the class path of the Java consumer (set by the script)")
	flags.StringVar(&o.commit, "commit", "", "the commit that is tested (set by the script)")
	flags.StringVar(&o.document, "document", "", "the page that gets the figures (set by the script)")

	flags.Usage = func() {
		_, _ = io.WriteString(flags.Output(), help)
		flags.PrintDefaults()
	}

	_ = flags.Parse(args)
	switch {
	case flags.NArg() > 0:
		return o, fmt.Errorf("%q is no flag: see --help", flags.Arg(0))
	case o.rate < 1 || o.rounds < 1 || o.length < 0 || o.outage < 0:
		return o, errors.New("--rate and --rounds must be at least 1, and --for and --outage cannot be negative")
	case o.comparing && o.seeds < 1:
		return o, errors.New("--seeds must be at least 1")
	}

	o.command = fmt.Sprintf("SEED=%d scripts/chaos.sh %s", o.seed, mode)
	if mutant := os.Getenv("MUTANT"); mutant != "" {
		o.command = "MUTANT=" + mutant + " " + o.command
	}

	switch list := os.Getenv("GUARDS"); {
	case o.comparing:
		o.guards = []string{"gateway"}
	case list == "":
		o.guards = allGuards
	default:
		o.command = "GUARDS=" + list + " " + o.command
		if o.guards, err = chooseGuards(list); err != nil {
			return o, err
		}
	}

	for _, name := range []string{"for", "outage", "rounds", "rate", "faults", "seeds"} {
		if f := flags.Lookup(name); f != nil && f.Value.String() != f.DefValue {
			o.command += fmt.Sprintf(" --%s %s", name, f.Value)
		}
	}

	catalogue := faultCatalogue(o.guards)
	if o.respondEarly {
		o.command += " --respond-early"
		catalogue = append(catalogue, killWhileRecordingFault)
	}
	if o.faults, err = chooseFaults(catalogue, o.faultList); err != nil {
		return o, err
	}
	if o.self, err = os.Executable(); err != nil {
		return o, err
	}
	o.source, err = os.Getwd()
	return o, err
}

func dispatch(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("start this program with scripts/chaos.sh path")
	}
	switch args[0] {
	case "service":
		return runService(ctx)
	case "redis-guard":
		return runRedisGuard(ctx, claimKind(args[1]), args[2:])
	case "etcd-guard":
		return runEtcdGuard(ctx, claimKind(args[1]), args[2:])
	}
	o, err := parseOptions(args[0], args[1:])
	if err != nil {
		return err
	}
	if o.comparing {
		return compareSystems(ctx, o)
	}
	return runWithOnced(ctx, o)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed output must not prevent the clean-up
	switch err := dispatch(ctx, os.Args[1:]); {
	case err == nil:
	case ctx.Err() != nil:
		os.Exit(130)
	case errors.Is(err, errFailed):
		os.Exit(1)
	default:
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(2)
	}
}
