// Command bench measures onced on this machine: beside its peers or another build, and by its
// size. scripts/bench.sh runs it, and README.md has the method. It needs Linux.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/onced/onced/tools/bench/delay"
	"github.com/onced/onced/tools/bench/distance"
	"github.com/onced/onced/tools/bench/early"
	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/overview"
	"github.com/onced/onced/tools/bench/peers"
	"github.com/onced/onced/tools/bench/responses"
	"github.com/onced/onced/tools/bench/scale"
	"github.com/onced/onced/tools/bench/scenes"
	"github.com/onced/onced/tools/bench/setup"
	"github.com/onced/onced/tools/bench/sizing"
)

const usage = `usage: scripts/bench.sh PART... [FLAGS]

  peers     these parts, in 20 minutes: %s
            They need etcd 3.7.3 and Valkey 9.1 or newer, and Debian's postgresql and nginx,
            and the runtimes of scripts/install/require-runtimes.sh.
  documents processor time of the clients and the gateway for large JSON; it needs --against
  distance  latency beside etcd, with 0.3 to 40 ms between the nodes and slow syncs; 8 minutes.
            It needs strace, and keeps its data in /dev/shm. --against adds a third system.
  early     the time that a gateway adds with and without respond-early, beside etcd; 3 minutes
  responses large responses over long links, and beside small operations; 4 minutes
  steady    three nodes that remove as many records as they add; 4 minutes
  processor one node's processor time for a record's whole life, at 1,000 a second; 4 minutes
  keeping   the same if they keep their keys for ever; 3 minutes
  year      the bytes of kept keys after a year, in a scale model; 2 minutes
  archive   what the archive costs and loses, beside the backups of 0.3.0; 8 minutes
  large     these three parts of a node that is too large for this machine:
    depth   the bytes of its state and its bases, in a scale model; 20 minutes
    count   one node with 700 million thin records; an hour and 45 GB
    bytes   the first base, a join and a restore of 40 million records; 20 minutes and 35 GB
  upkeep    three nodes with 20 million records: an absence, a rolling restart, a backup
            and a restore; an hour and 25 GB
  age       three nodes whose data turns over twenty times; 5 minutes
  life      three nodes under a light load, where only kept keys may grow; an hour
  sizing    measures nothing. As every run does, it calculates the tables of
            docs/run/sizing.md, and draws the chart of docs/reference/benchmarks.md

These have a load that does not wait. They need root and control groups of version 1.

  surge     these parts, in 8 minutes: %s
  fleets    many separate connections, in about 15 minutes: %s
  goodput   goodput against offered load, beside etcd; 7 minutes

To compare any part with a release: --against "$(scripts/install/released.sh COMMIT)/onced".
All other data goes to TMPDIR, which must be on a disk.

`

// partGroups are names for several parts.
var partGroups = map[string][]string{
	"peers": peers.Parts(),
	"large": {"depth", "count", "bytes"},

	"surge":  scenes.SurgeParts(),
	"fleets": scenes.FleetParts(),
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("bench: ")
	if err := run(os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		log.Fatal(err)
	}
}

func run(args []string) error {
	if slices.Equal(args, []string{delay.SyncProbeCommand}) {
		return delay.PrintSyncTime()
	}
	if len(args) > 3 && args[0] == early.EtcdProxyCommand {
		return early.ServeEtcdProxy(args[1:])
	}

	o, parts, err := parseArguments(args)
	if err != nil {
		return err
	}

	// The second signal ends the program at once, and with it the servers.
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	context.AfterFunc(ctx, cancel)

	if o.Dir, err = os.MkdirTemp("", "onced-bench-"); err != nil {
		return err
	}
	defer os.RemoveAll(o.Dir)
	if err := os.Chmod(o.Dir, 0o711); err != nil { // PostgreSQL runs as another user
		return err
	}
	if o.Machine, err = host.Describe(o.Dir); err != nil {
		return err
	}

	err = errors.Join(peers.Run(ctx, o.ForPackage("peers"), parts), scale.Run(ctx, o.ForPackage("scale"), parts),
		scenes.Run(ctx, o.ForPackage("scenes"), parts), distance.Run(ctx, o.ForPackage("distance"), parts),
		early.Run(ctx, o.ForPackage("early"), parts),
		responses.Run(ctx, o.ForPackage("responses"), parts))
	if o.Summary != "" {
		err = errors.Join(err, sizing.Write(o.Root()), overview.Write(o.Root()))
	}
	return err
}

// parseArguments returns the options, and the parts that are to be measured.
func parseArguments(args []string) (o setup.Options, parts []string, err error) {
	flags := o.Flags()
	flags.Usage = func() {
		fmt.Fprintf(flags.Output(), usage, strings.Join(peers.Parts(), ", "),
			strings.Join(scenes.SurgeParts(), ", "), strings.Join(scenes.FleetParts(), ", "))
		flags.PrintDefaults()
	}

	firstFlag := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") })
	if firstFlag < 0 {
		firstFlag = len(args)
	}
	if err := flags.Parse(args[firstFlag:]); err != nil {
		return o, nil, err
	}

	named := slices.Concat(args[:firstFlag], flags.Args())
	if o.Only != nil {
		named = o.Only
	}
	known := slices.Concat(peers.Parts(), scale.Parts(), scenes.Parts(), []string{peers.DocumentsPart, distance.Part, early.Part, responses.Part, "sizing"})
	for _, name := range named {
		switch {
		case partGroups[name] != nil:
			parts = append(parts, partGroups[name]...)
		case slices.Contains(known, name):
			parts = append(parts, name)
		default:
			return o, nil, fmt.Errorf("no part is named %q; they are %s", name, strings.Join(known, ", "))
		}
	}

	if len(parts) == 0 {
		flags.Usage()
		return o, nil, errors.New("name a part")
	}
	err = o.Complete()
	return o, parts, err
}
