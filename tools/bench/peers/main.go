// Command benchpeers compares onced with etcd, Valkey, PostgreSQL and nginx on this machine. It
// measures them alternately in the same run, and prints the ratios.
// scripts/bench.sh targets, peers and floor run it. docs/BENCHMARKS.md
// explains what each system does, and why. It needs Linux.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("bench: ")
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return errors.New("use: targets, peers, floor")
	}
	// The second signal ends the program at once, and with it the servers.
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	context.AfterFunc(ctx, cancel)
	switch args[0] {
	case "peers", "targets":
		o, err := parse(args[0], args[1:])
		if err != nil {
			return err
		}
		return compare(ctx, o)
	case "floor":
		return floorAlone(ctx, args[1:])
	case "echo-server": // a child of floor
		return serveEcho()
	}
	return fmt.Errorf("what is %s? Use: targets, peers, floor", args[0])
}

// floorAlone measures and prints the machine's own limits.
func floorAlone(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("floor", flag.ExitOnError)
	rounds := f.Int("rounds", 3, "rounds")
	each := f.Duration("for", time.Second, "length of each measurement")
	if err := f.Parse(args); err != nil {
		return err
	}
	dir, fsName, err := workDir()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var all [][]limit
	for r := range max(1, *rounds) {
		fmt.Fprintf(os.Stderr, "round %d of %d\n", r+1, max(1, *rounds))
		l, err := floors(ctx, dir, *each)
		if err != nil {
			return err
		}
		all = append(all, l)
	}
	m := thisMachine(fsName, "")
	fmt.Printf("%s, %d cores, Linux %s, %s, %s\n\n%s", m.CPU, m.Cores, m.Kernel, fsName, m.Go, floorTable(all))
	return nil
}

// workDir creates the directory for all data of a run, on a disk.
func workDir() (dir, fileSystemName string, err error) {
	dir, err = os.MkdirTemp("", "onced-bench-")
	if err != nil {
		return "", "", err
	}
	fileSystemName, err = fileSystem(dir)
	if err == nil {
		err = os.Chmod(dir, 0o711) // PostgreSQL runs as another user
	}
	if err != nil {
		os.RemoveAll(dir)
		return "", "", err
	}
	return dir, fileSystemName, nil
}
