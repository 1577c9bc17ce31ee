//go:build migration

// Command migration writes data with the code of 946f7a5, which every later version
// opens.
//
//	convert OLD NEW [LOST]...     converts a snapshot of e7d9c7e
//	seed NEW DIR IDENTITY FILE    fills DIR, and writes the node's new identity to FILE
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/fsm"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) >= 3 && args[0] == "convert":
		return convert(args[1], args[2], args[3:])
	case len(args) == 5 && args[0] == "seed":
		return cluster.SeedMigrated(args[1], args[2], args[3], args[4])
	}
	return fmt.Errorf("unknown arguments %q: run scripts/migrate.sh", args)
}

func convert(from, to string, lost []string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	c, err := fsm.Convert(in, lost)
	if err != nil {
		return err
	}
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = c.View().WriteTo(out)
	fmt.Printf("converted %d records; %d of them also get the name that a gateway now looks for", c.Converted, c.Renamed)
	return errors.Join(err, out.Close())
}
