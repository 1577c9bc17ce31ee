package server

import (
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
)

// Setting is one setting of server. It can be set by its flag, by an environment
// variable (ONCED_ and the flag's name in capitals, with _ for -), or by a key with the
// flag's name in the --config file. The flag wins over the environment, the environment
// over the file, and the file over the default.
type Setting struct {
	Name     string
	Default  string // default
	IsBool   bool   // a switch: true or false
	IsPath   bool   // in a file it is relative to the file's folder
	orURL    bool   // with isPath: it may also be the URL of an archive
	ForTests bool   // it is not shown
	Usage    string
}

// IsPathValue reports whether value names a file or a directory for this setting.
func (s Setting) IsPathValue(value string) bool {
	return s.IsPath && value != "" && (!s.orURL || target.IsPath(value))
}

const (
	ArchiveUsage = "directory or s3://bucket/prefix?endpoint=URL&region=NAME for a continuous archive, " +
		"from which a restore loses about a second (default: no archive)"
	ArchiveKeepUsage = "age at which bases and segments are removed from the archive, 1h or more; " +
		"until then it also has responses that were redacted or have expired"
)

// Settings are all settings of a node, in the order of the help. ParseConfig checks their values.
var Settings = []Setting{
	{Name: "node-id", Default: "n1", Usage: "permanent, unique id of this node; it must be in --cluster"},
	{Name: "data-dir", IsPath: true, Usage: "directory of this node's data (required)"},
	{Name: "http-addr", Default: "127.0.0.1:4747", Usage: "host:port to serve the HTTP API on"},
	{Name: "peer-addr", Default: "127.0.0.1:4748", Usage: "host:port to listen on for other nodes"},
	{Name: "http-advertise", Usage: "host:port or URL of the HTTP API to advertise to clients (default: --http-addr)"},
	{
		Name:  "peer-advertise",
		Usage: "host:port to advertise to other nodes (default: this node's entry in --cluster, or --peer-addr)",
	},
	{
		Name: "cluster",
		Usage: "all nodes at the first start, the same on each: n1=host:peerport,n2=host:peerport,...; " +
			"for later changes see onced node (default: this node alone)",
	},
	{Name: "learners", Usage: "ids in --cluster of non-voting replicas, which serve duplicates"},
	{Name: "join", Usage: "join token from onced node add, to join the nodes in --cluster; ignored once this node has joined"},
	{
		Name: "witness-file", IsPath: true,
		Usage: "where this node records each node's progress; on a separate disk, " +
			"it also detects a rollback of its own data (default: in --data-dir, with a copy in --backup-dir)",
	},
	{
		Name: "witness-disposable", Default: "false", IsBool: true,
		Usage: "do not wait for a missing witness, because --backup-dir or --witness-file is emptied at each start, " +
			"as on emptyDir; an old copy of the data may then go unnoticed",
	},
	{
		Name: "encryption-key-file", IsPath: true,
		Usage: "file with the keys that encrypt stored responses, the same on all nodes; " +
			"read again when it changes (see onced encryption)",
	},
	{
		Name: "tls-dir", IsPath: true,
		Usage: "directory with ca.crt, and tls.crt and tls.key " +
			"(or node.crt and node.key from onced init); enables TLS on both ports",
	},
	{
		Name: "http-tls", Default: TLSRequired,
		Usage: "TLS for clients: required, or optional to also serve plain HTTP while they migrate",
	},
	{
		Name: "peer-tls", Default: TLSRequired,
		Usage: "TLS between nodes: required, or optional until every node has its --tls-dir",
	},
	{
		Name: "raft-multiplier", Default: "2",
		Usage: "multiplier of the 200 ms Raft timeouts, 1 to 10; raise it for slow networks",
	},
	{
		Name: "avoid-leading", Default: "false", IsBool: true,
		Usage: "after a minute as leader, hand over to a voter without this setting; " +
			"for a node that is far from the others, which still votes",
	},
	{Name: "snapshot-threshold", Default: "32768", Usage: "log entries between snapshots"},
	{Name: "request-timeout", Default: "5s", Usage: "timeout of a request, after which it returns 503"},
	{
		Name: "drain-delay", Default: "1s",
		Usage: "on shutdown, keep serving for this long while /readyz returns 503; " +
			"set it above your load balancer's detection time",
	},
	{
		Name: "backup-dir", IsPath: true,
		Usage: "directory for scheduled backups, preferably on another disk (default: no backups)",
	},
	{
		Name: "backup-every", Default: "1h",
		Usage: "time between scheduled backups; 0 turns them off, and --backup-dir still keeps the witness",
	},
	{
		Name: "backup-keep", Default: "48",
		Usage: "number of backups to keep; " +
			"the oldest is deleted once a new one is verified, or sooner if the data needs the space",
	},
	{Name: "backup-compression", Default: "none", Usage: "compression of backups: none, or zstd (files end in .onced.zst)"},
	{Name: "archive", IsPath: true, orURL: true, Usage: ArchiveUsage},
	{Name: "archive-keep", Default: archive.DefaultKeep, Usage: ArchiveKeepUsage},
	{Name: "archive-base-every", ForTests: true, Usage: "time between the bases of the archive"},
	{
		Name: "bootstrap",
		Usage: "manual: empty nodes wait for onced bootstrap or a restore; " +
			"auto: they found a new cluster as soon as all are there, also after a loss of all disks " +
			"(default manual; auto for a node without TLS that listens only on loopback)",
	},
	{
		Name: "offline", Default: "false", IsBool: true,
		Usage: "open neither data nor ports, and wait: " +
			"keeps a container running for onced backup restore or onced recover",
	},
	{
		Name: "new-cluster", Default: "false", IsBool: true,
		Usage: "start empty even if backups or another data directory exist; every key may run again",
	},
	{
		Name: "trust-data",
		Usage: "NODE:INDEX,... as printed by nodes that wait for a missing or unreadable witness: " +
			"they start without it, if their data ends at that index; keys run twice if it is an old copy",
	},
	{
		Name: "ignore-successor",
		Usage: "ID,... of restored clusters in the archive, as printed by a node that refuses to start beside them: " +
			"it starts, and remembers that; keys run twice if they had real callers",
	},
	{Name: "log-level", Default: "info", Usage: "log level: debug, info, warn or error"},
	{Name: "log-format", Default: "text", Usage: "log format: text or json"},
	{
		Name: "bootstrap-token-hash",
		Usage: "SHA-256 of the first admin's API token, in hexadecimal; ignored once there is an admin. " +
			"Like TLS, it turns on authentication (onced token)",
	},
	{
		Name: "insecure", Default: "false", IsBool: true,
		Usage: "allow non-loopback addresses without TLS; use only on a network where every host is trusted",
	},
}
