package server

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/netaddr"
)

// Config has the settings of server, parsed and checked.
type Config struct {
	NodeID            string
	DataDir           string
	httpAddr          string // to listen on
	peerAddr          string
	HTTPAdvertise     string // base URL
	PeerAdvertise     string // host:port
	Members           []cluster.Member
	joinToken         string // "": the node is one of the first of its cluster
	newCluster        bool   // the operator wants a start without data
	manualBootstrap   bool   // empty nodes wait for onced bootstrap
	offline           bool   // Run opens nothing, and only waits
	witnessFile       string
	witnessDisposable bool
	ignoredSuccessors []string
	trustedIndex      uint64 // data that ends here needs no witness; 0: none
	keyFile           string // "": the node has no encryption keys
	tlsDir            string // "": no TLS
	httpPlaintext     bool   // callers without TLS are served too
	peerPlaintext     bool
	multiplier        int
	avoidLeading      bool
	snapshotThreshold uint64
	RequestTimeout    time.Duration
	drainDelay        time.Duration
	backups           backup.Plan       // without a Dir or an interval there are none
	archive           *archive.Settings // nil: none
	firstTokenHash    []byte            // hash of the first admin's token; nil: no admin is created
	LogLevel          slog.Level
	LogJSON           bool

	// These are not settings: the caller of Run adds them.
	Wall         func() time.Time
	Uptime       func() time.Duration // of the machine; nil: unknown
	DroppedLines func() uint64        // counts the lines that the log has lost; nil: it loses none
	PortPatience time.Duration        // how long to wait for a port that is in use
	Overridden   []map[string]string  // the settings of the file alone, and with the environment
	Flags        string               // the flags that give another command these settings; begins with a space
}

// ConfigError says why a node refuses its settings, and names the flag to change.
type ConfigError struct{ Message, Hint string }

func (e *ConfigError) Error() string { return e.Message }

func configErrorf(format string, args ...any) error {
	return &ConfigError{Message: fmt.Sprintf(format, args...)}
}

// ParseConfig parses and checks values, whose keys are the names of settings.
// Each error is a *ConfigError.
func ParseConfig(values map[string]string) (Config, error) {
	c := Config{
		NodeID:   values["node-id"],
		DataDir:  values["data-dir"],
		httpAddr: values["http-addr"],
		peerAddr: values["peer-addr"],

		joinToken: values["join"], witnessFile: values["witness-file"],
	}
	if c.DataDir == "" {
		return c, configErrorf("--data-dir is required, for example: --data-dir ./%s-data", c.NodeID)
	}

	var err error
	if c.Members, err = parseMembers(values["cluster"], cmdline.List(values["learners"])); err != nil {
		return c, err
	}
	if c.multiplier, err = strconv.Atoi(values["raft-multiplier"]); err != nil || c.multiplier < 1 || c.multiplier > 10 {
		return c, configErrorf("--raft-multiplier %s: use 1 to 10", strconv.Quote(values["raft-multiplier"]))
	}
	c.snapshotThreshold, err = strconv.ParseUint(values["snapshot-threshold"], 10, 64)
	if err != nil || c.snapshotThreshold == 0 {
		return c, configErrorf("--snapshot-threshold %s: use a number of log entries, 1 or more",
			strconv.Quote(values["snapshot-threshold"]))
	}

	if c.RequestTimeout, err = idem.DurationOf(values["request-timeout"]); err != nil || c.RequestTimeout <= 0 {
		return c, configErrorf("--request-timeout %s: use a duration above zero, as in 5s or 500ms",
			strconv.Quote(values["request-timeout"]))
	}
	if c.drainDelay, err = idem.DurationOf(values["drain-delay"]); err != nil || c.drainDelay < 0 || c.drainDelay > time.Minute {
		return c, configErrorf("--drain-delay %s: use a duration from 0s to 1m", strconv.Quote(values["drain-delay"]))
	}

	if err := c.parseBackupSettings(values); err != nil {
		return c, err
	}
	c.archive, err = archive.ParseSettings(
		values["archive"], values["archive-keep"], values["archive-base-every"], c.DataDir)
	if err != nil {
		return c, configErrorf("%v", err)
	}
	if err := c.parseEncryptionKeyFileSetting(values["encryption-key-file"]); err != nil {
		return c, err
	}

	switch level := values["log-level"]; level {
	case "debug", "info", "warn", "error":
		_ = c.LogLevel.UnmarshalText([]byte(level))
	default:
		return c, configErrorf("--log-level %s: use debug, info, warn or error", strconv.Quote(level))
	}
	switch format := values["log-format"]; format {
	case "text":
	case "json":
		c.LogJSON = true
	default:
		return c, configErrorf("--log-format %s: use text or json", strconv.Quote(format))
	}

	if hash := values["bootstrap-token-hash"]; hash != "" {
		if c.firstTokenHash, err = httpapi.ParseSecretHash(hash); err != nil {
			return c, configErrorf("--bootstrap-token-hash %v, as of: printf %%s \"$ONCED_TOKEN\" | sha256sum", err)
		}
	}
	if err := c.parseStartupSettings(values); err != nil {
		return c, err
	}

	insecure, err := strconv.ParseBool(values["insecure"])
	if err != nil {
		return c, configErrorf("--insecure %s: use true or false", strconv.Quote(values["insecure"]))
	}
	if err := c.parseTLSSettings(values, insecure); err != nil {
		return c, err
	}
	return c.withAdvertisedAddresses(values["http-advertise"], values["peer-advertise"], insecure)
}

// parseStartupSettings parses the settings that say whether and how the node starts.
func (c *Config) parseStartupSettings(values map[string]string) (err error) {
	for name, to := range map[string]*bool{
		"avoid-leading":      &c.avoidLeading,
		"new-cluster":        &c.newCluster,
		"offline":            &c.offline,
		"witness-disposable": &c.witnessDisposable,
	} {
		if *to, err = strconv.ParseBool(cmp.Or(values[name], "false")); err != nil {
			return configErrorf("--%s %s: use true or false", name, strconv.Quote(values[name]))
		}
	}

	c.ignoredSuccessors = cmdline.List(values["ignore-successor"])
	for _, id := range c.ignoredSuccessors {
		if len(id) != 32 || strings.Trim(id, "0123456789abcdef") != "" {
			return configErrorf("--ignore-successor %s: use the id of a cluster, as the refusal prints it", strconv.Quote(id))
		}
	}

	for _, item := range cmdline.List(values["trust-data"]) {
		id, number, _ := strings.Cut(item, ":")
		index, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			return configErrorf("--trust-data %s: use NODE:INDEX, "+
				"as the waiting node prints it in its log and at /readyz", strconv.Quote(item))
		}
		if id == c.NodeID {
			c.trustedIndex = index
		}
	}

	switch mode := values["bootstrap"]; mode {
	case "":
		c.manualBootstrap = values["tls-dir"] != "" ||
			!netaddr.IsLoopback(netaddr.Host(c.httpAddr)) || !netaddr.IsLoopback(netaddr.Host(c.peerAddr))
	case "auto", "manual":
		c.manualBootstrap = mode == "manual"
	default:
		return configErrorf("--bootstrap %s: use auto or manual", strconv.Quote(mode))
	}
	return nil
}

// RequiresCredentials reports whether callers need credentials. While a cluster moves to TLS,
// TLS alone does not require them, because callers without it cannot send them safely.
func (c *Config) RequiresCredentials() bool {
	return c.firstTokenHash != nil || c.tlsDir != "" && !c.httpPlaintext
}

// parseMembers parses the lists of --cluster and --learners. If list is "", there are
// no members.
func parseMembers(list string, learners []string) ([]cluster.Member, error) {
	var members []cluster.Member
	for _, part := range strings.Split(list, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		id, address, ok := strings.Cut(part, "=")
		if !ok {
			return nil, configErrorf("--cluster: %s is not ID=HOST:PEERPORT, as in n1=10.0.0.1:4748", strconv.Quote(part))
		}
		if err := checkHostPort(address); err != nil {
			return nil, configErrorf("--cluster: %s: %v", strconv.Quote(part), err)
		}
		members = append(members, cluster.Member{ID: id, Address: address, Learner: slices.Contains(learners, id)})
	}
	for _, id := range learners {
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == id }) {
			return nil, configErrorf("--learners: %s is not in --cluster", strconv.Quote(id))
		}
	}
	return members, nil
}

// withAdvertisedAddresses determines which addresses the node advertises. It refuses addresses
// that cannot work, or that would open the node to unauthenticated peers.
func (c Config) withAdvertisedAddresses(httpAdvertise, peerAdvertise string, insecure bool) (Config, error) {
	for _, l := range []struct{ flag, address string }{{"--http-addr", c.httpAddr}, {"--peer-addr", c.peerAddr}} {
		if err := checkHostPort(l.address); err != nil {
			return c, configErrorf("%s %s: %v", l.flag, strconv.Quote(l.address), err)
		}
		if host, port, _ := net.SplitHostPort(l.address); !netaddr.IsLoopback(host) && !insecure && c.tlsDir == "" {
			return c, &ConfigError{
				fmt.Sprintf("%s %s would serve other hosts without TLS: "+
					"anyone on the network could read and change the traffic", l.flag, l.address),
				fmt.Sprintf("make certificates with onced init, serve loopback only with %s 127.0.0.1:%s, "+
					"or give --insecure if every host of that network is trusted", l.flag, port),
			}
		}
	}

	if peerAdvertise == "" {
		peerAdvertise = c.peerAddr
		for _, m := range c.Members {
			if m.ID != c.NodeID {
				continue
			}
			peerAdvertise = m.Address
			if netaddr.IsLoopback(netaddr.Host(c.peerAddr)) && !netaddr.IsLoopback(netaddr.Host(m.Address)) {
				return c, configErrorf("--cluster has %s at %s, but it listens on %s only: set --peer-addr %s",
					m.ID, m.Address, c.peerAddr, m.Address)
			}
		}
	} else if err := checkHostPort(peerAdvertise); err != nil {
		return c, configErrorf("--peer-advertise %s: %v", strconv.Quote(peerAdvertise), err)
	}
	if netaddr.IsUnspecified(netaddr.Host(peerAdvertise)) {
		return c, configErrorf("the other nodes cannot reach this one at %s: set --peer-advertise HOST:PORT", peerAdvertise)
	}
	c.PeerAdvertise = peerAdvertise

	scheme := "http://"
	if c.tlsDir != "" && !c.httpPlaintext {
		scheme = "https://"
	}
	base, err := advertisedBaseURL(scheme, httpAdvertise, c.httpAddr)
	if err != nil {
		return c, err
	}
	c.HTTPAdvertise = base.String()

	for _, m := range c.Members {
		if m.ID == c.NodeID || netaddr.IsLoopback(netaddr.Host(m.Address)) {
			continue
		}
		if netaddr.IsLoopback(netaddr.Host(c.PeerAdvertise)) {
			return c, configErrorf("%s at %s cannot reach this node at %s: set --peer-advertise HOST:PORT",
				m.ID, m.Address, c.PeerAdvertise)
		}
		if netaddr.IsLoopback(base.Hostname()) {
			return c, configErrorf("clients on other hosts, such as that of %s (%s), "+
				"cannot reach this node at %s: set --http-advertise HOST:PORT", m.ID, m.Address, c.HTTPAdvertise)
		}
	}
	return c, nil
}

// advertisedBaseURL returns the URL that is advertised to clients: --http-advertise or, if that is not
// set, the address that the node listens on.
func advertisedBaseURL(scheme, advertise, listen string) (*url.URL, error) {
	given := advertise
	if given == "" {
		given = listen
	}
	if !strings.Contains(given, "://") {
		given = scheme + given
	}
	u, err := url.Parse(given)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") ||
		u.Host == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, configErrorf("--http-advertise %s: use host:port, or a base URL such as https://onced.example.com",
			strconv.Quote(advertise))
	}
	u.Path = ""
	if netaddr.IsUnspecified(u.Hostname()) {
		return nil, configErrorf("clients cannot reach %s: set --http-advertise HOST:PORT", u.Host)
	}
	return u, nil
}

// checkHostPort returns an error unless address is a valid host:port.
func checkHostPort(address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("use host:port, as in 127.0.0.1:4747")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("port %s: use 1 to 65535", strconv.Quote(port))
	}
	return nil
}

// parseBackupSettings parses and checks the settings of scheduled backups.
func (c *Config) parseBackupSettings(values map[string]string) (err error) {
	c.backups.Dir, c.backups.DataDir = values["backup-dir"], c.DataDir
	c.backups.Compression, err = backup.ParseCompression(cmp.Or(values["backup-compression"], string(backup.None)))
	if err != nil {
		return configErrorf("--backup-compression %v", err)
	}
	c.backups.Every, err = idem.DurationOf(values["backup-every"])
	if err != nil || c.backups.Every < time.Second && c.backups.Every != 0 {
		return configErrorf("--backup-every %s: use a duration of 1s or more, as in 1h, or 0 for no scheduled backups",
			strconv.Quote(values["backup-every"]))
	}
	if c.backups.Keep, err = strconv.Atoi(values["backup-keep"]); err != nil || c.backups.Keep < 1 {
		return configErrorf("--backup-keep %s: use a number, 1 or more", strconv.Quote(values["backup-keep"]))
	}
	if c.backups.Dir == "" {
		return nil
	}
	if inside, err := filepath.Rel(c.DataDir, c.backups.Dir); err == nil && inside != ".." && !strings.HasPrefix(inside, "../") {
		return configErrorf("--backup-dir %s is in --data-dir %s, and would be lost with it: name another",
			c.backups.Dir, c.DataDir)
	}
	return nil
}
