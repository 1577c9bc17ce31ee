package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/onced/onced/idem"
)

// hostileHTML is text that would run a script if a page used it as HTML.
const hostileHTML = `<img src=x onerror="document.title='run'">`

// scenarios are the situations in which somebody may open the console.
var scenarios = map[string]func() *fakeNode{
	"healthy":  healthyScenario,
	"calm":     noUncertainKeysScenario,
	"empty":    emptyScenario,
	"electing": func() *fakeNode { f := healthyScenario(); f.setLeader(""); return f },
	"no-writes": func() *fakeNode {
		f := healthyScenario()
		f.cluster.WritesStalled = "no write has been decided for 9s"
		return f
	},
	"no-new-keys": func() *fakeNode {
		f := healthyScenario()
		f.cluster.NewKeysRefused = "the disk is nearly full on n2"
		return f
	},
	"one-down":  func() *fakeNode { f := healthyScenario(); f.markUnreachable("n3"); return f },
	"disk-full": func() *fakeNode { f := healthyScenario(); f.dropFromQuorum("n3", "diskFull"); return f },
	"no-majority": func() *fakeNode {
		f := healthyScenario()
		f.markUnreachable("n2")
		f.markUnreachable("n3")
		f.setLeader("")
		return f
	},
	"warnings":    warningsScenario,
	"keyless":     missingEncryptionKeyScenario,
	"nearly-full": diskNearlyFullScenario,
	"archive":     func() *fakeNode { return archiveLagScenario(0, 400*time.Millisecond, 3*time.Minute) },
	"archive-lag": func() *fakeNode { return archiveLagScenario(12*time.Minute, 7*time.Minute, 9*time.Minute) },
	"no-base":     noArchiveBaseScenario,
	"held":        heldNamespacesScenario,
	"redrive":     redriveScenario,
	"thousands":   manyUncertainKeysScenario,
	"hostile":     hostileHTMLScenario,
	"credentials": tokenRequiredScenario,
	"long-names":  longNamesScenario,
}

func timestampAgo(d time.Duration) string { return formatTimestamp(time.Now().Add(-d)) }

// emptyScenario has three nodes and no keys.
func emptyScenario() *fakeNode {
	f := &fakeNode{
		policies:   map[string]idem.Policy{},
		activity:   map[string]*idem.NamespaceActivity{},
		eventAdded: make(chan struct{}),
	}
	f.cluster = idem.ClusterStatus{
		ClusterID: "c-7f3a2b",
		Term:      6,
		Quorum:    idem.Quorum{Voters: 3, Reachable: 3, Needed: 2, CanLose: 1},
	}
	f.cluster.Upgrade = idem.Upgrade{Active: 3, Possible: 3}
	for i, id := range []string{"n1", "n2", "n3"} {
		f.cluster.Nodes = append(f.cluster.Nodes, idem.NodeStatus{
			ID: id, Role: "follower", Voter: true, HTTPAddress: fmt.Sprintf("https://10.0.0.%d:4747", i+1), AppliedIndex: 48213,
			LastContactMs: int64(7 * i), Version: "v0.9.0", ClockOffsetMs: int64(2 - 3*i),
		})
	}
	f.setLeader("n2")
	f.events[0].Time = timestampAgo(3 * time.Hour)
	f.addNamespace("default")
	return f
}

// warningsScenario has failing backups on two nodes, and certificates that the third cannot use.
func warningsScenario() *fakeNode {
	f := healthyScenario()
	for _, id := range []string{"n1", "n2"} {
		f.cluster.Warnings = append(f.cluster.Warnings, idem.Warning{
			Node: id, Kind: "backups_fail", Summary: "backups fail", Detail: "mkdir /var/lib/onced-backups: permission denied",
			Remedy: "make sure that /var/lib/onced-backups is writable, responds, and has free space for two backups and 256 MiB",
		})
	}
	f.cluster.Warnings = append(f.cluster.Warnings, idem.Warning{
		Node: "n3", Kind: "certificates_unusable", Summary: "unusable certificates",
		Detail: "node.crt belongs to node " + hostileHTML,
		Remedy: "do not restart the node; put back its files or its Secret from the folder of this cluster",
	})
	return f
}

// missingEncryptionKeyScenario has rotated its encryption key, and no node has the new one.
func missingEncryptionKeyScenario() *fakeNode {
	const old, current = "96a3e8e28f7fdc6b", "5d0c41e7a9b3f862"
	f := healthyScenario()
	f.cluster.Encryption = &idem.Encryption{
		CurrentKey: current,
		Keys:       []idem.EncryptionKey{{ID: current}, {ID: old, NeededUntil: timestampAgo(-time.Hour)}},
	}
	f.cluster.NewKeysRefused = "no node has the current encryption key " + current
	for i := range f.cluster.Nodes {
		f.cluster.Nodes[i].LacksEncryptionKey = true
		f.cluster.Warnings = append(f.cluster.Warnings, idem.Warning{
			Node: f.cluster.Nodes[i].ID, Kind: "encryption_key_missing", Summary: "an encryption key is missing",
			Detail: "without the current key " + current + " the node grants no claim, and records no response",
			Remedy: "add that key to the node's key file; no restart is needed",
		})
	}
	return f
}

// archiveLagScenario has nodes whose archives lag by so much. That of the third fails.
func archiveLagScenario(lags ...time.Duration) *fakeNode {
	f := healthyScenario()
	for i, lag := range lags {
		f.cluster.Nodes[i].Archive = &idem.ArchiveStatus{
			Index: 48213 - uint64(lag.Seconds()),
			Time:  timestampAgo(lag),
			LagMs: lag.Milliseconds(),
		}
	}
	f.cluster.Nodes[2].Archive.Error = "s3://acme-onced/payments: access denied"
	return f
}

// noArchiveBaseScenario has just turned the archive on at one node.
func noArchiveBaseScenario() *fakeNode {
	f := healthyScenario()
	f.cluster.Nodes[1].Archive = &idem.ArchiveStatus{LagMs: 3000}
	return f
}

func diskNearlyFullScenario() *fakeNode {
	f := healthyScenario()
	f.cluster.Nodes[2].NearlyFull, f.cluster.Nodes[2].Detail = true, "its disk is nearly full"
	f.cluster.Warnings = []idem.Warning{{
		Node: "n3", Kind: "little_room", Summary: "little disk space", Remedy: "free space on that disk, or enlarge it",
		Detail: "the data disk has only its reserve left, so this node does not count for new keys",
	}}
	return f
}

func (f *fakeNode) addNamespace(name string) {
	text := func(s string) *string { return &s }
	f.policies[name] = idem.Policy{
		TTL: text("24h"), Retention: text("168h"), Lease: text("30s"), MaxLease: text("1h"),
		OnLeaseExpiry: text("uncertain"), OnExpired: text("reject"), OnDuplicate: text("replay"),
	}
}

// markUnreachable makes a node stop answering.
func (f *fakeNode) markUnreachable(id string) { f.dropFromQuorum(id, "unreachable") }

// dropFromQuorum takes a node out of the quorum, for the reason that role names.
func (f *fakeNode) dropFromQuorum(id, role string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.cluster.Nodes {
		if n := &f.cluster.Nodes[i]; n.ID == id {
			n.Role, n.LastContactMs, n.Lag, n.ClockOffsetMs = role, -1, -1, 0
		}
	}
	q := &f.cluster.Quorum
	q.Reachable--
	f.publishEvent(idem.Event{Kind: "node_lost", Detail: id + " does not respond"})
}

// markReachable makes a lost node answer again.
func (f *fakeNode) markReachable(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.cluster.Nodes {
		if n := &f.cluster.Nodes[i]; n.ID == id {
			n.Role, n.LastContactMs, n.Lag = "follower", 5, 0
		}
	}
	q := &f.cluster.Quorum
	q.Reachable++
	f.publishEvent(idem.Event{Kind: "node_back", Detail: id + " responds again"})
}

// addRecord adds a key that was reserved some time ago.
func (f *fakeNode) addRecord(namespace, key, operation, status string, since time.Duration) *record {
	reserved := time.Now().Add(-since)
	r := &record{Record: idem.Record{
		Namespace: namespace, Key: key, Operation: operation, Status: status, Attempt: 1, Version: 2,
		CreatedAt:   formatTimestamp(reserved),
		RequestHash: "sha256-a8b88b82fe90a16048eb8851fe382405395cd395dafaa7ca9be90ec00f82a72b", Holder: "gw-1",
		AttemptID: "CF2EB4JSFEQMY3XG3NNQHC2PDO", Token: fmt.Sprint(1797546074132684 + len(f.records)),
		CorrelationID: "GCMH2ZGK4IWVKVESUPWFJSQ7FC",
	}}
	r.history = []idem.StoryEvent{{Time: r.CreatedAt, Kind: "claimed", Actor: r.Holder, Attempt: 1}}

	ended := formatTimestamp(reserved.Add(30 * time.Second))
	switch status {
	case "uncertain":
		r.UncertainSince, r.LeaseExpiresAt = ended, ended
		r.history = append(r.history, idem.StoryEvent{Time: ended, Kind: "lapsed"})
	case "pending":
		r.LeaseExpiresAt = formatTimestamp(time.Now().Add(25 * time.Second))
	case "committed":
		done := reserved.Add(420 * time.Millisecond)
		r.Response = []byte(`{"chargeId":"ch_81","customer":"Ada Lovelace","amount":1000}`)
		r.SettledAt = formatTimestamp(done)
		r.ExpiresAt = formatTimestamp(done.Add(24 * time.Hour))
		r.RetainedUntil = formatTimestamp(done.Add(192 * time.Hour))
		r.Replays = 3
		r.history = append(r.history, idem.StoryEvent{Time: r.SettledAt, Kind: "committed", Actor: r.Holder},
			idem.StoryEvent{Time: formatTimestamp(done.Add(40 * time.Second)), Kind: "replayed", Count: 3})
	case "failed":
		r.ErrorCode, r.SettledAt, r.ExpiresAt = "card_declined", ended, formatTimestamp(reserved.Add(24*time.Hour))
		r.history = append(r.history, idem.StoryEvent{Time: ended, Kind: "failed", Actor: r.Holder, Detail: "card_declined"})
	}

	f.records = append(f.records, r)
	return r
}

// noUncertainKeysScenario is a busy cluster in which nobody has to do anything.
func noUncertainKeysScenario() *fakeNode {
	f := emptyScenario()
	f.mu.Lock()
	defer f.mu.Unlock()

	rng := rand.New(rand.NewPCG(1, 2))
	for name, load := range map[string]int{"payments": 240, "orders": 90, "mail": 700} {
		f.addNamespace(name)
		a := &idem.NamespaceActivity{}
		for i := range 60 {
			n := int64(load*7/10 + rng.IntN(load/2) + load*i/200)
			a.Granted = append(a.Granted, n)
			a.Duplicates = append(a.Duplicates, n/8+int64(rng.IntN(load/9)))
			a.Settled, a.Uncertain = append(a.Settled, n), append(a.Uncertain, 0)
			conflicts := int64(0)
			if name == "orders" && i > 40 && i < 48 {
				conflicts = 14 + int64(rng.IntN(9))
			}
			a.Conflicts = append(a.Conflicts, conflicts)
		}
		f.activity[name] = a
	}

	operations := map[string]string{"payments": "charges.create", "orders": "orders.place", "mail": "mail.send"}
	for i := range 1200 {
		name := []string{"payments", "orders", "mail", "mail"}[i%4]
		status := "committed"
		if i%37 == 0 {
			status = "failed"
		}
		if i > 1188 {
			status = "pending"
		}
		prefix := map[string]string{"payments": "charge", "orders": "order", "mail": "receipt"}[name]
		key := fmt.Sprintf("%s-%05d", prefix, 20400+i)
		f.addRecord(name, key, operations[name], status, time.Duration(1200-i)*4*time.Second)
	}

	f.audit = []auditEntry{
		{1, timestampAgo(50 * time.Hour), "namespace_put", "payments", "", "alice", "ops", ""},
		{2, timestampAgo(26 * time.Hour), "resolve", "payments", "charge-19807", "alice", "ops", "in the bank’s statement of 22 December"},
		{3, timestampAgo(3 * time.Hour), "cancel", "orders", "order-20377", "bob", "support", "the customer left before the order was placed"},
	}
	f.publishEvent(idem.Event{Kind: "conflict", Namespace: "orders", Count: 117, Time: timestampAgo(2 * time.Minute)})
	return f
}

// healthyScenario is a busy cluster with some uncertain keys.
func healthyScenario() *fakeNode {
	f := noUncertainKeysScenario()
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range 7 {
		f.addRecord("payments", fmt.Sprintf("charge-%05d", 20391+i), "charges.create", "uncertain",
			14*time.Minute-time.Duration(i)*20*time.Second)
	}
	for i := range 4 {
		f.addRecord("orders", fmt.Sprintf("order-%05d", 20310+i), "orders.place", "uncertain",
			6*time.Minute-time.Duration(i)*11*time.Second)
	}
	conflicts := f.events[len(f.events)-1]
	f.events = f.events[:len(f.events)-1]
	f.publishEvent(idem.Event{Kind: "uncertain", Namespace: "payments", Count: 7, Time: timestampAgo(13 * time.Minute)})
	f.publishEvent(idem.Event{Kind: "uncertain", Namespace: "orders", Count: 4, Time: timestampAgo(5 * time.Minute)})
	f.publishEvent(idem.Event{
		Kind: "resolved", Namespace: "payments", Key: "charge-20390", Operation: "charges.create",
		Detail: "committed", Time: timestampAgo(4 * time.Minute),
	})
	f.publishEvent(conflicts)
	return f
}

// heldNamespacesScenario is the state after a restore.
func heldNamespacesScenario() *fakeNode {
	f := healthyScenario()
	for _, name := range []string{"orders", "payments"} {
		f.held = append(f.held, map[string]string{
			"namespace": name,
			"since":     timestampAgo(22 * time.Minute),
			"reason":    "restored, and what was decided after " + timestampAgo(time.Hour) + " is not known",
		})
	}
	return f
}

// redriveScenario is healthy, but charges have a window for retries. That of the first is over.
func redriveScenario() *fakeNode {
	f := healthyScenario()
	for i, r := range f.records {
		if r.Status == "uncertain" && r.Namespace == "payments" {
			r.EffectID, r.Redrives, r.Attempt = fmt.Sprintf("9f86d081884c7d659a2feaa0c55a%04x", i), 1, 2
			r.RedriveUntil = timestampAgo(time.Minute)
			if r.Redrivable = r.Key != "charge-20391"; r.Redrivable {
				r.RedriveUntil = timestampAgo(-5 * time.Hour)
			}
		}
	}
	return f
}

// manyUncertainKeysScenario is the state after many gateways have died.
func manyUncertainKeysScenario() *fakeNode {
	f := noUncertainKeysScenario()
	f.mu.Lock()
	defer f.mu.Unlock()
	addUncertain := func(n int, namespace, prefix, operation, holder string, since time.Duration) {
		for i := range n {
			f.addRecord(namespace, fmt.Sprintf("%s-%06d", prefix, 710000+i), operation, "uncertain",
				since-time.Duration(i)*50*time.Millisecond).Holder = holder
		}
	}
	addUncertain(3000, "mail", "receipt", "mail.send", "gw-1", 22*time.Minute)
	addUncertain(443, "mail", "invoice", "mail.send", "gw-2", 21*time.Minute)
	for i := range 157 {
		sent := fmt.Sprintf("pay-%d", 88100+i)
		r := f.addRecord("payments", idem.StoredKey(sent, "customer-7"), fmt.Sprintf("POST /orders/%d/pay", 4100+3*i),
			"uncertain",
			25*time.Minute-time.Duration(i)*50*time.Millisecond)
		r.Holder, r.SentKey, r.CorrelationID = "gw-2", sent, r.Key[len(r.Key)-32:]
		r.DoubtedAt, r.DoubtReason = r.UncertainSince, "the service answered 502"
	}
	f.publishEvent(idem.Event{Kind: "uncertain", Namespace: "mail", Count: 3443})
	f.publishEvent(idem.Event{Kind: "uncertain", Namespace: "payments", Count: 157})
	return f
}

// hostileHTMLScenario has hostile text in every field that others can choose.
func hostileHTMLScenario() *fakeNode {
	f := healthyScenario()
	f.mu.Lock()
	defer f.mu.Unlock()
	open := f.addRecord("payments", hostileHTML, hostileHTML, "uncertain", time.Hour)
	open.Holder, open.SentKey, open.CorrelationID, open.DoubtReason = hostileHTML, hostileHTML, hostileHTML, hostileHTML
	x := f.addRecord("payments", "charge-hostile", hostileHTML, "committed", time.Hour)
	x.Response = []byte(`{"note":"<img src=x onerror=\"document.title='run'\">"}`)
	x.Resolution = &idem.Resolution{Actor: hostileHTML, Reason: hostileHTML, At: x.SettledAt}
	x.history = append(x.history, idem.StoryEvent{Time: x.SettledAt, Kind: "resolved", Actor: hostileHTML, Detail: hostileHTML})
	f.audit = append(f.audit,
		auditEntry{4, x.SettledAt, hostileHTML, "payments", hostileHTML, hostileHTML, hostileHTML, hostileHTML})
	f.publishEvent(idem.Event{Kind: "uncertain", Namespace: "payments", Key: hostileHTML, Detail: hostileHTML})
	f.publishEvent(idem.Event{Kind: "leader", Detail: hostileHTML})
	return f
}

// longNamespace is the namespace of longNamesScenario.
const longNamespace = "payments_of_the_european_marketplace_production"

// longNamesScenario has names as long as real ones, without places to break a line, and 20 holders of one operation.
func longNamesScenario() *fakeNode {
	f := tokenRequiredScenario()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tokens["an-admin"] = idem.Identity{Name: "alice.of.the.payments.team", Role: "admin", Namespaces: []string{"*"}}
	f.addNamespace(longNamespace)
	for i := range 1260 {
		sent := fmt.Sprintf("checkout_0f8fad5bd9cb469fa16570867728950e_%04d", i)
		r := f.addRecord(longNamespace, idem.StoredKey(sent, "7"), "POST /api/v2/marketplace/subscriptions/renewals/authorizations",
			"uncertain", time.Hour-time.Duration(i)*time.Second)
		r.SentKey, r.Holder = sent, fmt.Sprintf("payments-gateway-7d9c6b5f4d-%02d.eu-central-1.compute.internal pid 4711 onced/v0.9.0", i%20)
		r.history[0].Actor = r.Holder
		if i < 3 {
			f.audit = append(f.audit, auditEntry{4 + i, r.UncertainSince, "doubt", longNamespace, r.Key, "", "gateway_of_the_european_marketplace", "status 502"})
		}
	}
	f.addRecord(longNamespace, "nightly_backup_of_the_ledger", "exec", "uncertain", time.Minute)
	f.addNamespace("thumbnails")
	f.addRecord("thumbnails", "resize-0001", "resize", "uncertain", time.Minute).Takeover = true
	return f
}

// tokenRequiredScenario requires a token.
func tokenRequiredScenario() *fakeNode {
	f := healthyScenario()
	f.tokens = map[string]idem.Identity{
		"an-admin":    {Name: "alice", Role: "admin", Namespaces: []string{"*"}},
		"an-operator": {Name: "on-call", Role: "operator", Namespaces: []string{"payments"}},
		"a-reader":    {Name: "support", Role: "read", Namespaces: []string{"payments"}},
	}
	return f
}
