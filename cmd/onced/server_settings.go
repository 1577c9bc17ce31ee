package main

import (
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
)

// serverSetting is one setting of server. It can be set by its flag, by an environment
// variable (ONCED_ and the flag's name in capitals, with _ for -), or by a key with the
// flag's name in the --config file. The flag wins over the environment, the environment
// over the file, and the file over the default.
type serverSetting struct {
	name         string
	defaultValue string // default
	isBool       bool   // a switch: true or false
	isPath       bool   // in a file it is relative to the file's folder
	orURL        bool   // with isPath: it may also be the URL of an archive
	forTests     bool   // it is not shown
	usage        string
}

func (s serverSetting) isPathValue(value string) bool {
	return s.isPath && value != "" && (!s.orURL || target.IsPath(value))
}

const (
	archiveUsage = "directory or s3://bucket/prefix?endpoint=URL&region=NAME for a continuous archive, " +
		"from which a restore loses about a second (default: no archive)"
	archiveKeepUsage = "age at which bases and segments are removed from the archive, 1h or more; " +
		"until then it also has responses that were redacted or have expired"
)

var serverSettings = []serverSetting{
	{name: "node-id", defaultValue: "n1", usage: "permanent, unique id of this node; it must be in --cluster"},
	{name: "data-dir", isPath: true, usage: "directory of this node's data (required)"},
	{name: "http-addr", defaultValue: "127.0.0.1:4747", usage: "host:port to serve the HTTP API on"},
	{name: "peer-addr", defaultValue: "127.0.0.1:4748", usage: "host:port to listen on for other nodes"},
	{name: "http-advertise", usage: "host:port or URL of the HTTP API to advertise to clients (default: --http-addr)"},
	{
		name:  "peer-advertise",
		usage: "host:port to advertise to other nodes (default: this node's entry in --cluster, or --peer-addr)",
	},
	{
		name: "cluster",
		usage: "all nodes at the first start, the same on each: n1=host:peerport,n2=host:peerport,...; " +
			"for later changes see onced node (default: this node alone)",
	},
	{name: "learners", usage: "ids in --cluster of non-voting replicas, which serve duplicates"},
	{name: "join", usage: "join token from onced node add, to join the nodes in --cluster; ignored once this node has joined"},
	{
		name: "witness-file", isPath: true,
		usage: "where this node records each node's progress; on a separate disk, " +
			"it also detects a rollback of its own data (default: in --data-dir, with a copy in --backup-dir)",
	},
	{
		name: "witness-disposable", defaultValue: "false", isBool: true,
		usage: "do not wait for a missing witness, because --backup-dir or --witness-file is emptied at each start, " +
			"as on emptyDir; an old copy of the data may then go unnoticed",
	},
	{
		name: "encryption-key-file", isPath: true,
		usage: "file with the keys that encrypt stored responses, the same on all nodes; " +
			"read again when it changes (see onced encryption)",
	},
	{
		name: "tls-dir", isPath: true,
		usage: "directory with ca.crt, and tls.crt and tls.key " +
			"(or node.crt and node.key from onced init); enables TLS on both ports",
	},
	{
		name: "http-tls", defaultValue: server.TLSRequired,
		usage: "TLS for clients: required, or optional to also serve plain HTTP while they migrate",
	},
	{
		name: "peer-tls", defaultValue: server.TLSRequired,
		usage: "TLS between nodes: required, or optional until every node has its --tls-dir",
	},
	{
		name: "raft-multiplier", defaultValue: "2",
		usage: "multiplier of the 200 ms Raft timeouts, 1 to 10; raise it for slow networks",
	},
	{
		name: "avoid-leading", defaultValue: "false", isBool: true,
		usage: "after a minute as leader, hand over to a voter without this setting; " +
			"for a node that is far from the others, which still votes",
	},
	{name: "snapshot-threshold", defaultValue: "32768", usage: "log entries between snapshots"},
	{name: "request-timeout", defaultValue: "5s", usage: "timeout of a request, after which it returns 503"},
	{
		name: "drain-delay", defaultValue: "1s",
		usage: "on shutdown, keep serving for this long while /readyz returns 503; " +
			"set it above your load balancer's detection time",
	},
	{
		name: "backup-dir", isPath: true,
		usage: "directory for scheduled backups, preferably on another disk (default: no backups)",
	},
	{
		name: "backup-every", defaultValue: "1h",
		usage: "time between scheduled backups; 0 turns them off, and --backup-dir still keeps the witness",
	},
	{
		name: "backup-keep", defaultValue: "48",
		usage: "number of backups to keep; " +
			"the oldest is deleted once a new one is verified, or sooner if the data needs the space",
	},
	{name: "backup-compression", defaultValue: "none", usage: "compression of backups: none, or zstd (files end in .onced.zst)"},
	{name: "archive", isPath: true, orURL: true, usage: archiveUsage},
	{name: "archive-keep", defaultValue: archive.DefaultKeep, usage: archiveKeepUsage},
	{name: "archive-base-every", forTests: true, usage: "time between the bases of the archive"},
	{
		name: "bootstrap",
		usage: "manual: empty nodes wait for onced bootstrap or a restore; " +
			"auto: they found a new cluster as soon as all are there, also after a loss of all disks " +
			"(default manual; auto for a node without TLS that listens only on loopback)",
	},
	{
		name: "offline", defaultValue: "false", isBool: true,
		usage: "open neither data nor ports, and wait: " +
			"keeps a container running for onced backup restore or onced recover",
	},
	{
		name: "new-cluster", defaultValue: "false", isBool: true,
		usage: "start empty even if backups or another data directory exist; every key may run again",
	},
	{
		name: "trust-data",
		usage: "NODE:INDEX,... as printed by nodes that wait for a missing or unreadable witness: " +
			"they start without it, if their data ends at that index; keys run twice if it is an old copy",
	},
	{
		name: "ignore-successor",
		usage: "ID,... of restored clusters in the archive, as printed by a node that refuses to start beside them: " +
			"it starts, and remembers that; keys run twice if they had real callers",
	},
	{name: "log-level", defaultValue: "info", usage: "log level: debug, info, warn or error"},
	{name: "log-format", defaultValue: "text", usage: "log format: text or json"},
	{
		name: "bootstrap-token-hash",
		usage: "SHA-256 of the first admin's API token, in hexadecimal; ignored once there is an admin. " +
			"Like TLS, it turns on authentication (onced token)",
	},
	{
		name: "insecure", defaultValue: "false", isBool: true,
		usage: "allow non-loopback addresses without TLS; use only on a network where every host is trusted",
	},
}
