package main

const runHelp = `Start nodes on this machine, run clients and faults against them, and check every
response. docs/chaos.md explains the output, and cmd/onced-chaos/README.md lists the checks.

The nodes are "onced server" processes on loopback. Proxies between them cut and delay
their traffic. For faults that need root, each node gets a network namespace or a file
system of its own. The nodes use the certificates of "onced init", and demand a token.

Clients send each call once, to a random node, and record the response in the history. Each
node also has one client of its own, so that a hanging node cannot hold up all of them.
Orders are filled by the exchange: a separate process that fills whatever it is asked to,
and syncs each fill to its ledger. There are two workloads:

  order-once  Gateways compete for orders. They reserve, have the order filled, and commit.
              Some die before, between or after these steps. A judge settles what they
              leave behind, from the ledger.
  mixed       Adds every operation in any order, with right and wrong tokens, requests and
              versions, with batches and with waits. Leases last from 50 ms, and ttls from
              200 ms. One namespace asks for redrives, within the rules and against them;
              the model knows rules 1 to 7, and the simulation checks all eight. In other
              namespaces an administrator changes policies, redacts, holds and opens.

Beside either, one client makes every kind of call in a fixed order, also with wrong fencing
tokens, and reads each write back. The run counts what has succeeded, and under mixed the
swept records. While a count is zero, it goes on for up to 30 s, and then fails.

Faults come one after the other, and each kind comes once before any is repeated. Each
prints the proof of its effect. After each fault, every node is asked for the latest
acknowledged outcomes. "onced-chaos faults" lists the faults.

With faults of the archive, the nodes archive to SeaweedFS through a proxy, and a restore is
rehearsed after each fault. At the end all nodes and disks are destroyed under load, the
cluster is restored, the missing keys are imported from the ledger, and all orders are
retried. This needs an onced that was built with -tags chaos.

--link-delay lasts for the whole run, and faults come on top of it. Opening a connection
takes a round trip. The run fails if a write is acknowledged in less than a round trip. The
flag needs three nodes, and the proxies: it excludes loss, linkdown and linkflap. Distant
nodes let their log entries overlap. From 500us, and with --force-overlap, the run fails if none did.

With the fault far, n3 is 300 ms from the others for the whole run, the nodes have
--raft-multiplier 6, and 250 further orders a second go through n1. The run fails if writes
pause for more than 3 s when n2 is killed.

The calls of --surge are not in the history, and are checked by their effects. With it, the
nodes have their default timeouts.

The last line is the verdict, and the exit code is 0 only if it begins with PASS. A key that
the checker cannot decide within --check-within fails the run. A failed run keeps its
directory, with the history, the nodes' logs and the ledger, and prints the command that
repeats it. If no order of calls explains the responses, it adds a picture of them.
"onced-chaos check DIRECTORY" checks a kept history again.`

const forceOverlapHelp = "let log entries overlap as between distant nodes, without a delay; needs an onced built with -tags chaos"

const faultsHelp = `List the faults that a run can inject. Name them in "onced-chaos run --faults", or name
one of these sets:

  basic     kills, pauses, restarts, partitions and delays, encrypt and keyless
  links     delay and reset, which need proxies between the nodes
  net       partitions, packet loss and interfaces that go down (root)
  disk      power cuts, and disks that are full, hang, fail or lie (root)
  power     only the power cuts (root)
  damage    damaged or deleted data. A node that refuses to start is replaced
  limit     too few file descriptors, too little processor time or memory (root)
  clock     a wall clock that is a day off
  operate   nodes that join, leave or get old data; new certificates and encryption keys
  commands  leader move, node drain, backup save and node remove, aimed at a sick node.
            A write must be acknowledged within 10 s after each
  archive   an S3 server that hangs, fails or cuts uploads. In half of the cases a node is
            killed meanwhile, and must start without it`
