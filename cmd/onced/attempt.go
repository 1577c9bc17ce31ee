package main

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

const defaultNamespace = "default"

func (a *app) reserveCommand() *cobra.Command {
	var (
		client                          apiClient
		namespace, operation, request   string
		attemptID, holder               string
		lease, ttl, wait, redriveFor    time.Duration
		leaseFlag, ttlFlag, requestFlag = "lease", "ttl", "request"
	)
	cmd := &cobra.Command{
		Use:   "reserve KEY",
		Short: "Ask for the right to run a key, or for its outcome",
		Long: `Ask for the right to run a key. One caller is told "reserved" and gets a token:
it runs, and then commits or releases with that token. The others are told the
outcome ("replayed", exit code 0), or that the key is in flight (6), uncertain
(7), of another request (5) or expired (9).

The --attempt-id names this attempt; asking again with it gives the same grant,
so a lost answer does no harm. Left out, one is made and printed.`,
		Example: `  onced reserve order-0001 --request '{"amount":10}'
  onced reserve order-0001 --request @order.json --operation payments.create
  onced reserve order-0001 --wait 30s      # wait for the outcome of another
  onced reserve order-0001 -o json | jq -r .token`,
		Args: oneKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			key := args[0]
			if attemptID == "" {
				attemptID = rand.Text()
			}
			body := idem.ReserveRequest{Key: &key, Operation: operation, AttemptID: attemptID, Holder: cmp.Or(holder, a.typist())}
			var err error
			if cmd.Flags().Changed(requestFlag) {
				if body.Request, err = a.jsonArgument("--request", request); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed(leaseFlag) {
				body.Lease = lease.String()
			}
			if cmd.Flags().Changed(ttlFlag) {
				body.TTL = ttl.String()
			}
			if cmd.Flags().Changed("redrive-for") {
				body.RedriveFor = redriveFor.String()
			}
			if wait > 0 {
				body.Wait = wait.String()
			}
			return a.settle(cmd, &client, called{verb: "reserve", namespace: namespace, key: key, attemptID: attemptID}, body, wait)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	flags.StringVar(&operation, "operation", "", "the write's stable name; another one on the same key is a conflict")
	flags.StringVar(&request, requestFlag, "", "the request: JSON, @FILE, or - for standard input; only its digest is kept")
	flags.StringVar(&attemptID, "attempt-id", "", "names this attempt: 16 to 128 characters, random (default: one is made)")
	flags.DurationVar(&lease, leaseFlag, 0, "how long the holder may work (default: the namespace's)")
	flags.DurationVar(&ttl, ttlFlag, 0, "how long the outcome is replayed after it is settled (default: the namespace's)")
	flags.DurationVar(&wait, "wait", 0, "if the key is in flight, wait this long for its outcome, at most 60s")
	flags.DurationVar(&redriveFor, "redrive-for", 0, "for so long a retry is granted the key if it is uncertain; only if the receiver runs the effect id once")
	flags.StringVar(&holder, "holder", "", "who runs it, for people who look at the key (default: user and host)")
	a.acceptSent(cmd, &client, &namespace)
	client.addFlags(cmd)
	return cmd
}

// typist returns the user and the host, for example "ann on web1", or "" if they are
// not known.
func (a *app) typist() string {
	host, _ := os.Hostname()
	who := strings.TrimPrefix(a.getenv("USER")+" on "+host, " on ")
	if idem.CheckHolder(who) != nil {
		return ""
	}
	return who
}

func (a *app) commitCommand() *cobra.Command {
	var (
		client                     apiClient
		namespace, token, response string
		ttl                        time.Duration
	)
	cmd := &cobra.Command{
		Use:   "commit KEY --token TOKEN",
		Short: "Record that a reserved key ran, and what came of it",
		Long: `Record the outcome of a key that was reserved: every later reserve of it is told
this outcome. Repeating the same commit changes nothing.`,
		Example: `  onced commit order-0001 --token 1700000000000001 --response '{"id":7}'
  onced commit order-0001 --token 1700000000000001 --response @answer.json
  run-it | onced commit order-0001 --token 1700000000000001 --response -`,
		Args: oneKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := needToken(token, args[0]); err != nil {
				return err
			}
			body := idem.SettleRequest{Key: &args[0], Token: &token}
			if cmd.Flags().Changed("response") {
				var err error
				if body.Response, err = a.jsonArgument("--response", response); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("ttl") {
				body.TTL = ttl.String()
			}
			return a.settle(cmd, &client, called{verb: "commit", namespace: namespace, key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "the token that reserve gave (required)")
	cmd.Flags().StringVar(&response, "response", "", "the outcome: JSON, @FILE, or - for standard input")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "how long this outcome is replayed (default: as reserve had it)")
	a.acceptSent(cmd, &client, &namespace)
	client.addFlags(cmd)
	return cmd
}

func (a *app) failCommand() *cobra.Command {
	var (
		client                                apiClient
		namespace, token, errorCode, response string
		allAttempts                           bool
		ttl                                   time.Duration
	)
	cmd := &cobra.Command{
		Use:   "fail KEY --token TOKEN --error-code CODE",
		Short: "Record that a reserved key ran and failed for good",
		Long: `Record that a key ran and failed for good: every later reserve of it is told
this failure, and nobody runs it again. Repeating the same fail changes nothing.

What surely did not start is released instead. What may have run (a time-out
after the order was sent) is neither: say so with onced doubt.`,
		Example: `  onced fail order-0001 --token 1700000000000001 --error-code card_declined
  onced fail order-0001 --token 1700000000000001 --error-code card_declined --response @answer.json`,
		Args: oneKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := needToken(token, args[0]); err != nil {
				return err
			}
			if errorCode == "" {
				return usagef("which --error-code? It names why the key failed, for programs: --error-code card_declined")
			}
			body := idem.SettleRequest{Key: &args[0], Token: &token, ErrorCode: errorCode, AllAttempts: allAttempts}
			if cmd.Flags().Changed("response") {
				var err error
				if body.Response, err = a.jsonArgument("--response", response); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("ttl") {
				body.TTL = ttl.String()
			}
			return a.settle(cmd, &client, called{verb: "fail", namespace: namespace, key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "the token that reserve gave (required)")
	cmd.Flags().StringVar(&errorCode, "error-code", "", "why it failed, one word for programs (required)")
	addAllAttemptsFlag(cmd, &allAttempts)
	cmd.Flags().StringVar(&response, "response", "", "what the failure answered: JSON, @FILE, or - for standard input")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "how long this outcome is replayed (default: as reserve had it)")
	a.acceptSent(cmd, &client, &namespace)
	client.addFlags(cmd)
	return cmd
}

func (a *app) releaseCommand() *cobra.Command {
	var (
		client                   apiClient
		namespace, token, reason string
		unbound                  bool
	)
	cmd := &cobra.Command{
		Use:   "release KEY --token TOKEN",
		Short: "Give a reserved key back, because it surely did not run",
		Long: `Give a reserved key back: the next reserve of it is granted. Release only what
surely did not run. When in doubt (a time-out, a broken connection) say so with
onced doubt instead: nobody runs it a second time then.

The next reserve must be for the same request, unless --unbound is given: for a
request that was refused before it could count, as for want of a login.`,
		Example: `  onced release order-0001 --token 1700000000000001
  onced release order-0001 --token 1700000000000001 --reason 'the exchange was closed'`,
		Args: oneKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := needToken(token, args[0]); err != nil {
				return err
			}
			body := idem.SettleRequest{Key: &args[0], Token: &token, Reason: reason, Unbound: unbound}
			return a.settle(cmd, &client, called{verb: "release", namespace: namespace, key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "the token that reserve gave (required)")
	cmd.Flags().StringVar(&reason, "reason", "", "why, for the audit trail")
	cmd.Flags().BoolVar(&unbound, "unbound", false, "the next reserve may be for another request")
	a.acceptSent(cmd, &client, &namespace)
	client.addFlags(cmd)
	return cmd
}

func (a *app) doubtCommand() *cobra.Command {
	var (
		client                   apiClient
		namespace, token, reason string
	)
	cmd := &cobra.Command{
		Use:   "doubt KEY --token TOKEN --reason REASON",
		Short: "Say that the work has stopped and nobody knows whether it was done",
		Long: `Say that the holder of a reserved key has stopped, and does not know whether its
work was done: a time-out after the order was sent, a broken connection. The key
is uncertain at once, so that whoever finds out can settle it without waiting for
the end of the lease. Nobody runs it meanwhile.

Once it is known: onced commit, fail or release with the same token, or
onced resolve for somebody else's key.`,
		Example: `  onced doubt order-0001 --token 1700000000000001 --reason 'no answer from the bank'`,
		Args:    oneKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := needToken(token, args[0]); err != nil {
				return err
			}
			if reason == "" {
				return usagef("which --reason? Whoever looks into it needs to know what happened")
			}
			body := idem.SettleRequest{Key: &args[0], Token: &token, Reason: reason}
			return a.settle(cmd, &client, called{verb: "doubt", namespace: namespace, key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "the token that reserve gave (required)")
	cmd.Flags().StringVar(&reason, "reason", "", "what happened, for whoever looks into it (required)")
	a.acceptSent(cmd, &client, &namespace)
	client.addFlags(cmd)
	return cmd
}

func (a *app) extendCommand() *cobra.Command {
	var (
		client           apiClient
		namespace, token string
		lease            time.Duration
	)
	cmd := &cobra.Command{
		Use:   "extend KEY --token TOKEN",
		Short: "Renew the lease of a reserved key, because the work takes longer",
		Long: `Renew the lease of a reserved key from now. Extend before the old lease is over:
then nobody takes the holder for dead. An extension never shortens a lease, and
is cut to the namespace's maxLease.`,
		Example: `  onced extend order-0001 --token 1700000000000001
  onced extend order-0001 --token 1700000000000001 --lease 5m`,
		Args: oneKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := needToken(token, args[0]); err != nil {
				return err
			}
			body := idem.SettleRequest{Key: &args[0], Token: &token}
			if cmd.Flags().Changed("lease") {
				body.Lease = lease.String()
			}
			return a.settle(cmd, &client, called{verb: "extend", namespace: namespace, key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&token, "token", "", "the token that reserve gave (required)")
	cmd.Flags().DurationVar(&lease, "lease", 0, "how long from now (default: the namespace's lease)")
	a.acceptSent(cmd, &client, &namespace)
	client.addFlags(cmd)
	return cmd
}

func (a *app) cancelCommand() *cobra.Command {
	var (
		client            apiClient
		namespace, reason string
	)
	cmd := &cobra.Command{
		Use:   "cancel KEY --reason REASON",
		Short: "Forbid a key that nobody holds: it can never start",
		Long: `Forbid a key: a request that may still arrive with it can never start. Only a key
that nobody has reserved, or that was given back, can be cancelled; what is in
flight, uncertain or settled is told as such and stays as it is. The cancel is
written to the audit trail.`,
		Example: `  onced cancel order-0001 --reason 'the customer called the order off'`,
		Args:    oneKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			if reason == "" {
				return usagef("which --reason? The audit trail needs it")
			}
			body := idem.SettleRequest{Key: &args[0], Reason: reason}
			return a.settle(cmd, &client, called{verb: "cancel", namespace: namespace, key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&reason, "reason", "", "why, for the audit trail (required)")
	a.acceptSent(cmd, &client, &namespace)
	client.addFlags(cmd)
	return cmd
}

func addNamespaceFlag(cmd *cobra.Command, namespace *string) {
	cmd.Flags().StringVarP(namespace, "namespace", "n", defaultNamespace, "namespace of the key")
}

// oneKey checks that the only argument is a key.
func oneKey(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return usagef("which KEY?")
	case 1:
		return nil
	}
	return usagef("one KEY at a time, not %d: put JSON in quotes", len(args))
}

// settle sends a call of the data plane and prints the answer.
func (a *app) settle(cmd *cobra.Command, client *apiClient, c called, body any, wait time.Duration) error {
	b, err := marshalBody(body)
	if err != nil {
		return err
	}
	r, err := client.do(cmd.Context(), a, "POST", namespacePath(c.namespace, c.verb), b, wait)
	if err != nil {
		return a.callError(err, c, client.out)
	}
	return a.printAnswer(r, c, client.out)
}

// printAnswer prints the answer to a call of the data plane.
func (a *app) printAnswer(r *apicall.Answer, c called, out output) error {
	var answer idem.Answer
	if err := unmarshalReply(r, &answer); err != nil {
		return err
	}
	key := c.key
	if answer.Record != nil {
		key = answer.Record.Key
	}
	if answer.Token != "" {
		a.claimed = fmt.Sprintf("claimed: key %s, token %s\n  run it and commit, or give it back: %s",
			key, answer.Token, c.command(fmt.Sprintf("release %s --token %s", key, answer.Token)))
	}
	if answer.Token != "" && answer.Redrives > 0 {
		a.claimed = fmt.Sprintf("claimed again: key %s, token %s\n  run it with the effect id %s and commit, or: %s",
			key, answer.Token, answer.EffectID, c.onKey("doubt", key, "--token", answer.Token, "--reason 'not sent again'"))
	}
	if out.json {
		return a.printReply(r)
	}
	lines := []string{answer.Outcome + "\t" + key}
	if answer.Outcome == "reserved" {
		lines = append(lines, "token\t"+answer.Token)
		attempt := fmt.Sprintf("attempt\t%d, id %s", answer.Attempt, answer.AttemptID)
		if answer.Resumed != nil && *answer.Resumed {
			attempt += " (resumed)"
		}
		lines = append(lines, attempt, "lease\t"+answer.LeaseRemaining)
		lines = append(lines, effectLines(answer.EffectID, answer.RedriveUntil, answer.Redrives)...)
		if p := answer.PreviousAttempt; p != nil && answer.Redrives == 0 {
			lines = append(lines, fmt.Sprintf("before\tattempt %d %s, claimed %s: look whether it ran", p.Attempt, p.Ended, p.ClaimedAt))
		}
		table(a.stdout, lines...)
		run, no := "run it", c.command(fmt.Sprintf("release %s --token %s", key, answer.Token))+"   # it surely did not"
		if answer.EffectID != "" {
			run = "run it with the effect id"
		}
		if answer.Redrives > 0 {
			run = "an earlier attempt may have run, so the key must not be released; " + run
			no = c.onKey("fail", key, "--token", answer.Token, "--error-code declined --all-attempts") + "   # the receiver has stored a failure for the id"
		}
		fmt.Fprintf(a.stdout, "\n%s, then:\n  %s   # it ran\n  %s\n  %s   # nobody knows\n", run,
			c.command(fmt.Sprintf("commit %s --token %s --response '{\"ok\":true}'", key, answer.Token)), no,
			c.command(fmt.Sprintf("doubt %s --token %s --reason 'no answer in time'", key, answer.Token)))
		return nil
	}
	if answer.LeaseRemaining != "" {
		lines = append(lines, "lease\t"+answer.LeaseRemaining)
	}
	if answer.Record != nil {
		lines = append(lines, recordLines(answer.Record, r.Time())...)
	}
	return table(a.stdout, lines...)
}

// needToken returns a usage error if the token is missing.
func needToken(token, key string) error {
	if token == "" {
		return usagef("which --token? It is in the answer to: onced reserve %s", key)
	}
	return nil
}
