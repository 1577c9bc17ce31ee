package main

import (
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/lab/chaos"
	"github.com/onced/onced/internal/lab/surge/gocallers"
)

func addSurgeFlags(cmd *cobra.Command, s *chaos.Surge) {
	f := cmd.Flags()
	f.IntVar(&s.Rate, "surge", 0, "also place so many orders a second, however slowly the cluster responds")
	f.IntVar(&s.Clients, "surge-clients", 100, "Go clients that place them")
	f.IntVar(&s.Gateways, "surge-gateways", 4, "gateways that place them")
	f.IntVar(&s.Plain, "surge-plain", 0,
		"under --surge, place so many more orders a second through 20 services that use no client library")
	f.Float64Var(&s.Cores, "cores", 0, "how much of a core each node gets under --surge; needs root (default: no limit)")
}

func validateSurgeFlags(s chaos.Surge) error {
	switch {
	case s.Rate < 0:
		return usagef("--surge %d: use 1 or more", s.Rate)
	case s.Clients < 1:
		return usagef("--surge-clients %d: use 1 or more", s.Clients)
	case s.Gateways < 0:
		return usagef("--surge-gateways %d: use 0 or more", s.Gateways)
	case s.Plain < 0:
		return usagef("--surge-plain %d: use 0 or more", s.Plain)
	case s.Plain > 0 && s.Rate == 0:
		return usagef("--surge-plain needs --surge")
	case s.Cores != 0 && !(s.Cores >= 0.01 && s.Cores <= 1000):
		return usagef("--cores %g: use 0.01 to 1000", s.Cores)
	case s.Cores != 0 && s.Rate == 0:
		return usagef("--cores needs --surge")
	}
	return nil
}

func surgeCallersCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "callers",
		Short:              "The clients of --surge, as a process of their own",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := reduceCallersCPUUse(); err != nil {
				return err
			}
			return gocallers.Main(args, cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
}

// reduceCallersCPUUse drops work that puts no load on the nodes. This process stands for a
// hundred machines, and if it falls behind, its late orders count against the cluster.
func reduceCallersCPUUse() error {
	debug.SetGCPercent(800)
	// Go adds a P-384 key share to each handshake, for servers without ML-KEM. No node uses it.
	return os.Setenv("GODEBUG", "tlsdemote256ecc=0,"+os.Getenv("GODEBUG"))
}
