//go:build migration

// Command migration reads a copy of a data directory with the code of e7d9c7e.
//
//	describe DIR           prints the node's identity and how far its data goes
//	export DIR INDEX FILE  writes the state at INDEX as a snapshot
package main

import (
	"fmt"
	"os"
	"strconv"

	"github.com/onced/onced/cluster"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 2 && args[0] == "describe":
		return cluster.Describe(args[1], os.Stdout)
	case len(args) == 4 && args[0] == "export":
		index, err := strconv.ParseUint(args[2], 10, 64)
		if err != nil {
			return err
		}
		return cluster.Export(args[1], index, args[3])
	}
	return fmt.Errorf("unknown arguments %q: run scripts/migrate.sh", args)
}
