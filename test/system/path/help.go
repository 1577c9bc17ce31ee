package main

const help = `Runs the whole path from callers to a ledger under faults. test/system/path/README.md
has the tiers, the counts of the verdict and the results.

The guards ask three nodes, with TLS and tokens, and their leases last 2 s.

The callers place orders in bursts, fewer while responses lag, and retry. Some hang up, send
an order twice at once, or repeat it later. Two customers use each key. Responses have from
15 bytes to 400 kB. 1 % of first tries fail, before or after the effect.

The two ORMs share their keys, so each settles what the other has left. The consumers have a
plain and a tx topic on a real broker, and the error handler of onced-spring. Copies of an
order go to different partitions. Callers never resend a message that has no reply, so one
that a consumer drops is counted.

Faults come one after the other, while calls are in flight. Each comes at least once.
"Any tier" means nginx, each guard, the service, the ledger and the leader.

  kill     kill -9 of any tier, of a follower, or of the whole cluster
  pause    any tier is stopped and continued; a consumer may lose its partitions meanwhile
  deploy   any tier is restarted with SIGTERM; nginx is reloaded
  reset    requests arrive, their responses are lost, and the connections break; any tier
           except the consumers
  cut      all traffic of the service or the leader is held, and arrives late
  isolate  a guard or the leader is cut from the nodes, but not from callers or the broker
  hangup   the callers break off all calls
  replace  the leader is killed, removed, and added with an empty disk
  kill-recording  with --respond-early: a gateway is killed between an early response and
           its commit, which is lost

Between the first faults, the nodes, the gateways and the packages of both middlewares are
upgraded from the last release, one by one. Once in the run all nodes are down (--outage),
and plain orders of every guard take effect just after they die. The run fails if the machine
is too busy for that within a lease.

The run also fails if a part did not take part:

  - A fault has no effect, or a route pays no new order after it.
  - An instance of a service or a consumer has written no row.
  - The nodes have counted no batch of the gateways, of Python or of TypeScript, or one of
    these three finishes no redrive.
  - A middleware has loaded the wrong package, or the feature level did not rise.

A failed run keeps its logs, every try and the ledger.

Example:
  SEED=7 scripts/chaos.sh path --for 10m --rate 100 --faults kill,pause:gateway

Flags:
`
