package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/lab/chaos"
	"github.com/onced/onced/internal/lab/docblock"
)

// matrixOptions are the flags of matrix.
type matrixOptions struct {
	chaos.MatrixConfig
	sample    int
	list      bool
	updateDoc string
}

func matrixCommand(onced *string) *cobra.Command {
	var o matrixOptions
	cmd := &cobra.Command{
		Use:   "matrix [CELL...]",
		Short: "Keep one node sick, in every way, and check that writes go on",
		Long: `Make something that a node needs slow, hanging or failing, on the leader or on a
follower, and keep it so. Within 20 s writes must succeed through each healthy
node and through a client, and go on succeeding. The status must be true, and
the checks of every run must hold.

Each cell has a cluster of its own, and takes about 45 s. Without CELL all cells
run. It needs Linux and root. A cell that fails keeps its directory.`,
		Example: `  onced-chaos matrix --list
  onced-chaos matrix syncs 'peer-port/*/leader'
  onced-chaos matrix --sample 4 --seed 7`,
		RunE: func(cmd *cobra.Command, patterns []string) (err error) {
			if !cmd.Flags().Changed("seed") {
				o.Seed = uint64(rand.Uint32())
			}
			if err := o.validateAndSelectCells(patterns); err != nil {
				return err
			}

			if o.list {
				for _, c := range o.Cells {
					fmt.Fprintln(cmd.OutOrStdout(), c.Name())
				}
				return nil
			}

			if o.Binary, err = findOnced(*onced); err != nil {
				return err
			}
			if o.Program, err = os.Executable(); err != nil {
				return err
			}
			o.Progress = progressPrinter(cmd)
			return o.run(cmd)
		},
	}

	f := cmd.Flags()
	f.SortFlags = false
	f.BoolVar(&o.list, "list", false, "print the names of the cells, and run none")
	f.IntVar(&o.sample, "sample", 0, "run only this many of the cells, chosen by the seed")
	f.IntVar(&o.Parallel, "parallel", 5, "cells that run at once")
	f.BoolVar(&o.ForceOverlap, "force-overlap", false, forceOverlapHelp)
	addSurgeFlags(cmd, &o.Surge)
	f.Uint64Var(&o.Seed, "seed", 0, "of the sample and the workload (default: any)")
	f.StringVar(&o.updateDoc, "update-doc", "", "FILE#BLOCK: if all cells pass, put their table into that block of a document")
	return cmd
}

// validateAndSelectCells checks the flags, and selects the cells.
func (o *matrixOptions) validateAndSelectCells(patterns []string) (err error) {
	switch {
	case o.Parallel < 1:
		return usagef("--parallel %d: use 1 or more", o.Parallel)
	case o.sample < 0:
		return usagef("--sample %d: use 1 or more", o.sample)
	case o.updateDoc != "" && !strings.Contains(o.updateDoc, "#"):
		return usagef("--update-doc %q: use FILE#BLOCK", o.updateDoc)
	case o.updateDoc != "" && (o.sample > 0 || len(patterns) > 0):
		return usagef("--update-doc needs all cells: leave out --sample and the names of cells")
	case o.updateDoc != "" && o.Surge.Rate > 0:
		return usagef("--update-doc writes the table without a surge: leave out --surge")
	case o.updateDoc != "" && o.ForceOverlap:
		return usagef("--update-doc writes the table of near nodes: leave out --force-overlap")
	}
	if err := validateSurgeFlags(o.Surge); err != nil {
		return err
	}
	o.Cells, err = chaos.SelectCells(patterns)
	if err != nil {
		return usageError{err}
	}
	if o.sample > 0 {
		o.Cells = chaos.SampleCells(o.Cells, o.sample, o.Seed)
	}
	return nil
}

func (o *matrixOptions) run(cmd *cobra.Command) (err error) {
	o.Dir, err = os.MkdirTemp("", "onced-chaos-")
	if err != nil {
		return err
	}
	report, err := chaos.RunMatrix(cmd.Context(), o.MatrixConfig)
	if err != nil {
		_ = os.RemoveAll(o.Dir)
		return err
	}
	if failed := report.Failed(); len(failed) > 0 {
		flags := o.Surge.Flags()
		if o.ForceOverlap {
			flags += " --force-overlap"
		}
		o.Progress("kept: %s\nagain: onced-chaos matrix%s --seed %d %s",
			o.Dir, flags, o.Seed, strings.Join(failed, " "))
		fmt.Fprintln(cmd.OutOrStdout(), report.Verdict())
		return errFailed
	}
	_ = os.RemoveAll(o.Dir)
	if o.updateDoc != "" {
		file, block, _ := strings.Cut(o.updateDoc, "#")
		if err := docblock.Chaos.Write(file, block, report.Markdown()); err != nil {
			return usagef("--update-doc: %w", err)
		}
	}
	fmt.Fprintln(cmd.OutOrStdout(), report.Verdict())
	return nil
}
