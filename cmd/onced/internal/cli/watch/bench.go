package watch

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/textfile"
)

// maxBenchClients limits the number of clients, because each has a connection and a
// histogram.
const maxBenchClients = 10_000

type benchOptions struct {
	workload      string
	clients       int
	rateText      string
	length        time.Duration
	warmup        time.Duration
	namespace     string
	valueSize     int
	batchSize     int
	replay        bool
	mixText       string
	keys          int
	spread        string
	hotKeyClients int
	compare       string
	sloText       string
	client        cli.APIClient

	rate     float64
	baseline *bench.Result
	slo      []bench.Objective
	load     *bench.Onced
}

func benchCommand(a *cli.App) *cobra.Command {
	var o benchOptions
	cmd := &cobra.Command{
		Use:   "bench WORKLOAD",
		Short: "Benchmark a cluster: throughput, latency and CPU time",
		Long: `Benchmark a cluster. It writes keys named bench-..., which stay as long as the
namespace keeps any key. Give --namespace one of its own, and delete that afterwards.

  lifecycle  reserve a new key, then commit it: one guarded operation
  reserve    reserve a new key and leave it in flight
  replay     reserve a committed key and get its outcome
  storm      all clients reserve the same key at once; the winner commits it, then
             all move to the next key. Each response is one operation. A second
             grant for a key fails the run
  batch      --batch-size reserves in one call, then their commits in another;
             with --replay, one call that reserves committed keys
  mixed      lifecycle (fresh), replay and storm, weighted by --mix

With --rate max the load is closed-loop: each client calls again when its last call
ends. With a fixed rate, latency counts from each call's scheduled time, so it
includes queueing. A call that finds no free client before the end counts as the
error not_sent: raise --clients, or lower the rate.

Latencies cover successful calls; for batch, a call is the whole batch.
"CPU us for each" is the CPU time per operation: of this command, and of all servers
together if every endpoint serves /metrics. Compare only results that were measured
on the same machine at about the same time.

Ctrl-C ends the run early and prints the results so far.`,
		Example: `  onced bench lifecycle
  onced bench lifecycle --clients 256 --for 30s -o json > before.json
  onced bench lifecycle --clients 256 --for 30s --compare before.json
  onced bench replay --rate 5000 --slo 'p99<8ms,opsPerSecond>4900'
  onced bench lifecycle --clients 16 --hot-key-clients 64`,
		ValidArgs: bench.Workloads,
		Args:      requireOneWorkloadArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.workload = args[0]
			if err := o.validate(a, cmd); err != nil {
				return err
			}
			return runBench(cmd.Context(), a, &o)
		},
	}

	f := cmd.Flags()
	f.SortFlags = false
	f.IntVarP(&o.clients, "clients", "c", 64, "number of clients, each with one connection and one call at a time")
	f.StringVar(&o.rateText, "rate", "max", "total calls per second, or max")
	f.DurationVar(&o.length, "for", 10*time.Second, "duration of the measurement")
	f.DurationVar(&o.warmup, "warmup", 2*time.Second, "duration of the warm-up before the measurement")
	cli.AddNamespaceFlag(cmd, &o.namespace)
	f.IntVar(&o.valueSize, "value-size", 64,
		fmt.Sprintf("size of a committed response in bytes, %d to %d", bench.MinValueSize, bench.MaxValueSize))
	f.IntVar(&o.batchSize, "batch-size", 50, fmt.Sprintf("batch: operations per call, 1 to %d", bench.MaxBatchSize))
	f.BoolVar(&o.replay, "replay", false, "batch: reserve committed keys instead of new ones")
	f.StringVar(&o.mixText, "mix", formatWorkloadMix(bench.DefaultMix), "mixed: weight of each kind of call")
	f.IntVar(&o.keys, "keys", bench.PreparedKeys, "replay: number of keys to commit first")
	f.StringVar(&o.spread, "target", string(bench.SpreadAny),
		"where clients send calls: leader, any (each client keeps one endpoint) or all (round robin)")
	f.IntVar(&o.hotKeyClients, "hot-key-clients", 0,
		"measure again while this many extra clients contend for hot keys, and report both runs")
	f.StringVar(&o.compare, "compare", "", "compare with FILE, the -o json output of an earlier run")
	f.StringVar(&o.sloText, "slo", "",
		"objectives, comma-separated: p50, p90, p99, p99.9, max < a duration, opsPerSecond > a number; "+
			"exit code 1 when one is missed")

	f.StringVar(&o.client.EndpointList, "endpoints", "",
		"base URLs of nodes, comma-separated (default $ONCED_ENDPOINTS, or "+cli.DefaultEndpoint+")")
	o.client.TrustFlags.AddFlags(cmd)
	cli.AddAPITokenFileFlag(cmd, &o.client.TokenFile)
	o.client.Out.AddFlag(cmd)
	o.client.Timeout = 5 * time.Second // for the check of the lineage
	_ = cmd.RegisterFlagCompletionFunc("target",
		cobra.FixedCompletions([]string{"leader", "any", "all"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// requireOneWorkloadArg checks that the only argument is the name of a workload.
func requireOneWorkloadArg(_ *cobra.Command, args []string) error {
	known := strings.Join(bench.Workloads, ", ")
	switch {
	case len(args) == 0:
		return cli.UsageErrorf("WORKLOAD is required: use one of %s", known)
	case len(args) > 1:
		return cli.UsageErrorf("expected one WORKLOAD, got %d", len(args))
	case !slices.Contains(bench.Workloads, args[0]):
		msg := "unknown workload " + strconv.Quote(args[0])
		if near := cli.SuggestSpelling(args[0], bench.Workloads); near != "" {
			return cli.NewExitError(cli.ExitUsage, msg, "did you mean: onced bench "+near)
		}
		return cli.NewExitError(cli.ExitUsage, msg, "one of "+known)
	}
	return nil
}

func formatWorkloadMix(m bench.Mix) string {
	return fmt.Sprintf("fresh=%d,replay=%d,storm=%d", m.Fresh, m.Duplicates, m.Storm)
}

// parseWorkloadMix parses weights such as fresh=70,replay=30. Weights that are left out are 0.
func parseWorkloadMix(s string) (m bench.Mix, err error) {
	for _, part := range strings.Split(s, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		n, err := strconv.Atoi(value)
		to := map[string]*int{"fresh": &m.Fresh, "replay": &m.Duplicates, "storm": &m.Storm}[name]
		if to == nil || err != nil || n < 0 || n > 1_000_000 {
			return m, cli.UsageErrorf("--mix %s: use fresh=70,replay=25,storm=5, weights of 0 or more", strconv.Quote(s))
		}
		*to = n
	}
	if m == (bench.Mix{}) {
		return m, cli.UsageErrorf("--mix %s: one weight must be above 0", strconv.Quote(s))
	}
	return m, nil
}

// validate validates the flags and reads the files that they name, before there is any
// load.
func (o *benchOptions) validate(a *cli.App, cmd *cobra.Command) (err error) {
	switch {
	case o.clients < 1 || o.clients > maxBenchClients:
		return cli.UsageErrorf("--clients %d: use 1 to %d", o.clients, maxBenchClients)
	case o.hotKeyClients < 0 || o.hotKeyClients > maxBenchClients:
		return cli.UsageErrorf("--hot-key-clients %d: use 0 to %d", o.hotKeyClients, maxBenchClients)
	case o.length <= 0:
		return cli.UsageErrorf("--for %v: use a duration above zero", o.length)
	case o.warmup < 0:
		return cli.UsageErrorf("--warmup %v: use a duration of zero or more", o.warmup)
	case o.valueSize < bench.MinValueSize || o.valueSize > bench.MaxValueSize:
		return cli.UsageErrorf("--value-size %d: use %d to %d", o.valueSize, bench.MinValueSize, bench.MaxValueSize)
	case o.batchSize < 1 || o.batchSize > bench.MaxBatchSize:
		return cli.UsageErrorf("--batch-size %d: use 1 to %d", o.batchSize, bench.MaxBatchSize)
	case o.keys < 1:
		return cli.UsageErrorf("--keys %d: use 1 or more", o.keys)
	case !slices.Contains(bench.Spreads, bench.Spread(o.spread)):
		return cli.UsageErrorf("--target %s: use leader, any or all", strconv.Quote(o.spread))
	}

	for flag, workload := range map[string]string{"batch-size": "batch", "replay": "batch", "mix": "mixed"} {
		if cmd.Flags().Changed(flag) && o.workload != workload {
			return cli.UsageErrorf("--%s is for the workload %s", flag, workload)
		}
	}
	if err := idem.CheckNamespace(o.namespace); err != nil {
		return cli.UsageErrorf("--namespace: %s", err.Detail)
	}

	if o.rateText != "max" {
		if o.rate, err = strconv.ParseFloat(o.rateText, 64); err != nil || !(o.rate > 0 && o.rate <= 1e9) {
			return cli.UsageErrorf("--rate %s: use calls per second, above zero, or max", strconv.Quote(o.rateText))
		}
	}
	if o.sloText != "" {
		if o.slo, err = bench.ParseSLO(o.sloText); err != nil {
			return cli.UsageErrorf("--slo: %v", err)
		}
	}

	if o.compare != "" {
		b, err := textfile.Read(o.compare)
		if err == nil {
			o.baseline = &bench.Result{}
			err = json.Unmarshal(b, o.baseline)
		}
		if err != nil {
			return cli.NewExitError(cli.ExitUsage, fmt.Sprintf("--compare: %v", err), "use the output of onced bench -o json")
		}
	}

	endpoints, err := o.client.LoadEndpointsAndToken(a)
	if err != nil {
		return err
	}
	certificates, err := o.client.TrustFlags.LoadCertificates(a)
	if err != nil {
		return err
	}

	mix, err := parseWorkloadMix(o.mixText)
	o.load = &bench.Onced{
		Endpoints: endpoints, Namespace: o.namespace, Token: o.client.Token, Certificates: certificates, ValueSize: o.valueSize,
		Spread: bench.Spread(o.spread), BatchSize: o.batchSize, Replay: o.replay, Mix: mix,
	}
	return err
}

// runBench runs the load and prints the results.
func runBench(ctx context.Context, a *cli.App, o *benchOptions) error {
	if o.client.TrustFlags.WantedLineage(a) != "" {
		if _, err := o.client.Do(ctx, a, "GET", "/healthz", nil, 0); err != nil {
			return a.ExplainCallError(err, cli.ErrorHintSubject{}, cli.OutputFormat{})
		}
	}

	err := bench.CheckAnyResponds(ctx, o.load.Certificates, o.load.Endpoints)
	if err == nil && o.load.Spread == bench.SpreadLeader {
		o.load.Endpoints, err = bench.Leader(ctx, o.load.Certificates, o.load.Token, o.load.Endpoints)
	}
	if err == nil && o.load.NeedsPrepared(o.workload) {
		err = o.load.Prepare(ctx, o.keys)
	}
	if err != nil {
		return benchNoResultsError(ctx, err)
	}

	start, err := o.load.Start(o.workload)
	if err != nil {
		return cli.NewExitError(cli.ExitInternal, err.Error(), "")
	}
	cpu := bench.CPUOfServers(o.load.Certificates, o.load.Token, o.load.Endpoints)
	if _, err := cpu(); err != nil { // before the load: the first call finds out which endpoints share a process
		cpu = nil
	}

	load := bench.Load{Clients: o.clients, Rate: o.rate, For: o.length, Warmup: o.warmup, Start: start, CPU: cpu}
	progress := newBenchProgress(cli.UnwrapEscapingWriter(a.Stderr), a.Getenv("TERM"))
	var r *bench.Result
	if o.hotKeyClients > 0 {
		r, err = load.RunWithStorm(ctx, o.load, o.hotKeyClients, progress.show)
	} else {
		r, err = load.Run(ctx, progress.show)
	}
	progress.finish()
	if r == nil {
		return benchNoResultsError(ctx, err)
	}

	r.Workload = o.workload
	if r.WithoutStorm != nil {
		r.WithoutStorm.Workload = o.workload
	}
	if storm := o.load.Storm(); storm.Grants > 0 {
		r.Storm = &storm
	}

	if err := printBenchResult(a, o, r); err != nil {
		return err
	}
	return o.exitErrorForResult(ctx, r)
}

// printBenchResult prints the results, and then the comparison for --compare. With -o json,
// stdout must be a single JSON object, so the comparison goes to stderr.
func printBenchResult(a *cli.App, o *benchOptions, r *bench.Result) error {
	to := a.Stdout
	if o.client.Out.JSON {
		b, err := json.Marshal(r, json.Deterministic(true))
		if err != nil {
			return cli.NewExitError(cli.ExitInternal, err.Error(), "")
		}
		if _, err := fmt.Fprintf(a.Stdout, "%s\n", b); err != nil {
			return err
		}
		to = a.Stderr
	} else if _, err := fmt.Fprint(a.Stdout, r.Text()); err != nil {
		return err
	}
	if o.baseline != nil {
		fmt.Fprintf(to, "\nbeside %s:\n\n%s", o.compare, r.Compared(o.baseline))
	}
	return nil
}

// exitErrorForResult returns the error for a run that has results, or nil if all went well.
func (o *benchOptions) exitErrorForResult(ctx context.Context, r *bench.Result) error {
	if n := o.load.DoubleGrants(); n > 0 {
		return cli.NewExitError(
			cli.ExitInternal,
			fmt.Sprintf("safety violation: %d grants were given for keys that were already granted or committed", n),
			"unless the namespace lets keys run again (onced ns get "+o.namespace+"), "+
				"keep the data and the logs of all nodes",
		)
	}

	if ctx.Err() != nil {
		return cli.NewExitError(cli.ExitInterrupted, "interrupted: the results are partial", "")
	}
	if r.GotNoResponse() {
		return cli.NewExitError(cli.ExitUnavailable, "no call got a response", "check that the nodes are ready: onced check ready")
	}

	if r.Operations == 0 && r.Failed() > 0 {
		most := ""
		for code, n := range r.Errors {
			if most == "" || n > r.Errors[most] {
				most = code
			}
		}
		return cli.NewExitError(
			cli.ExitCodeForProblem(idem.Code(most), 0),
			"no operation was done: every call failed, most with "+most,
			"",
		)
	}

	var missed []string
	for _, objective := range o.slo {
		if text := objective.Missed(r); text != "" {
			missed = append(missed, text)
		}
	}
	if len(missed) > 0 {
		return cli.NewExitError(cli.ExitInternal, "missed "+strings.Join(missed, "; "), "")
	}
	return nil
}

// benchNoResultsError returns the error for a run that has no results.
func benchNoResultsError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return cli.NewExitError(cli.ExitInterrupted, "interrupted before there were results", "")
	}
	if errors.Is(err, bench.ErrNoResponse) {
		return cli.NewExitError(cli.ExitUnavailable, err.Error(), cli.NoClusterHint)
	}
	exit := cli.ExitInternal
	if coded, ok := errors.AsType[interface {
		error
		Code() string
	}](err); ok {
		exit = cli.ExitCodeForProblem(idem.Code(coded.Code()), 0)
		if bench.IsNoResponseCode(coded.Code()) {
			exit = cli.ExitUnavailable
		}
	}
	return cli.NewExitError(exit, err.Error(), "")
}

// benchProgress shows the progress of a run: a bar on a terminal, otherwise one line
// per second.
type benchProgress struct {
	w     io.Writer
	bars  *mpb.Progress // nil: print lines
	bar   *mpb.Bar
	now   bench.Progress // latest progress
	last  bench.Progress // where the measurement of speed began
	speed float64
	label atomic.Value // string next to the bar; atomic, because another goroutine draws the bar
}

func newBenchProgress(w io.Writer, term string) *benchProgress {
	p := &benchProgress{w: w}
	if term != "dumb" && cli.IsTerminal(w) {
		p.bars = mpb.New(mpb.WithOutput(w), mpb.WithWidth(40))
	}
	return p
}

// show displays the progress of a run. If the elapsed time is shorter than before, a
// second run has begun.
func (p *benchProgress) show(now bench.Progress) {
	if now.Elapsed < p.now.Elapsed {
		p.removeBar()
		p.last, p.speed = bench.Progress{}, 0
	}

	warmupEnded := p.now.Warmup && !now.Warmup
	p.now = now
	switch since := now.Elapsed - p.last.Elapsed; {
	case warmupEnded:
		p.last = now // the speed does not include the warm-up
	case since >= time.Second:
		p.speed = float64(now.Operations-p.last.Operations) / since.Seconds()
		p.last = now
		if p.bars == nil {
			fmt.Fprintf(p.w, "%.0f of %.0f s: %s\n", now.Elapsed.Seconds(), now.Total.Seconds(), p.statusText())
		}
	}
	if p.bars == nil {
		return
	}

	if since := now.Elapsed - p.last.Elapsed; p.speed == 0 && since > 0 {
		p.speed = float64(now.Operations-p.last.Operations) / since.Seconds() // over less than a second
	}
	p.label.Store(p.statusText())
	if p.bar == nil {
		p.bar = p.bars.New(int64(now.Total), mpb.BarStyle(), mpb.AppendDecorators(
			decor.Any(func(decor.Statistics) string { return fmt.Sprint(p.label.Load()) })))
	}
	p.bar.SetCurrent(int64(min(now.Elapsed, now.Total-1)))
}

func (p *benchProgress) statusText() string {
	if p.now.Warmup {
		return "warming up"
	}
	s := fmt.Sprintf("%.0f operations a second", p.speed)
	if p.now.Errors > 0 {
		s += fmt.Sprintf(", %d errors so far", p.now.Errors)
	}
	return s
}

func (p *benchProgress) removeBar() {
	if p.bar != nil {
		p.bar.Abort(true)
		p.bar = nil
	}
}

// finish removes the bar.
func (p *benchProgress) finish() {
	p.removeBar()
	if p.bars != nil {
		p.bars.Wait()
	}
}
