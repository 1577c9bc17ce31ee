package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/pki"
)

// serverConfig has the settings of server, parsed and checked.
type serverConfig struct {
	nodeID            string
	dataDir           string
	httpAddr          string // to listen on
	peerAddr          string
	httpAdvertise     string // base URL
	peerAdvertise     string // host:port
	members           []cluster.Member
	joinToken         string // "": the node is one of the first of its cluster
	witnessFile       string
	tlsDir            string // "": no TLS
	httpPlaintext     bool   // callers without TLS are served too
	peerPlaintext     bool
	multiplier        int
	snapshotThreshold uint64
	requestTimeout    time.Duration
	drainDelay        time.Duration
	backups           backup.Plan // without a Dir there are none
	firstToken        []byte      // hash of the first admin's token; nil: no admin is created
	logLevel          slog.Level
	logJSON           bool
}

// parseServerConfig parses and checks values, whose keys are the names of settings.
// Each error names the flag to change, and has exit code 78: server refuses to start.
func parseServerConfig(values map[string]string) (serverConfig, error) {
	c := serverConfig{
		nodeID:   values["node-id"],
		dataDir:  values["data-dir"],
		httpAddr: values["http-addr"],
		peerAddr: values["peer-addr"],

		joinToken: values["join"], witnessFile: values["witness-file"],
	}
	if c.dataDir == "" {
		return c, refusef("where does this node keep its data? Set --data-dir, as in: --data-dir ./%s-data", c.nodeID)
	}
	var err error
	if c.members, err = parseMembers(values["cluster"], splitList(values["learners"])); err != nil {
		return c, err
	}
	if c.multiplier, err = strconv.Atoi(values["raft-multiplier"]); err != nil || c.multiplier < 1 || c.multiplier > 10 {
		return c, refusef("--raft-multiplier %s: use 1 to 10", quote(values["raft-multiplier"]))
	}
	if c.snapshotThreshold, err = strconv.ParseUint(values["snapshot-threshold"], 10, 64); err != nil || c.snapshotThreshold == 0 {
		return c, refusef("--snapshot-threshold %s: use a number of log entries, 1 or more", quote(values["snapshot-threshold"]))
	}
	if c.requestTimeout, err = time.ParseDuration(values["request-timeout"]); err != nil || c.requestTimeout <= 0 {
		return c, refusef("--request-timeout %s: use a duration above zero, as in 5s or 500ms", quote(values["request-timeout"]))
	}
	if c.drainDelay, err = time.ParseDuration(values["drain-delay"]); err != nil || c.drainDelay < 0 || c.drainDelay > time.Minute {
		return c, refusef("--drain-delay %s: use a duration from 0s to 1m", quote(values["drain-delay"]))
	}
	if err := c.setBackups(values); err != nil {
		return c, err
	}
	switch level := values["log-level"]; level {
	case "debug", "info", "warn", "error":
		_ = c.logLevel.UnmarshalText([]byte(level))
	default:
		return c, refusef("--log-level %s: use debug, info, warn or error", quote(level))
	}
	switch format := values["log-format"]; format {
	case "text":
	case "json":
		c.logJSON = true
	default:
		return c, refusef("--log-format %s: use text or json", quote(format))
	}
	if hash := values["bootstrap-token-hash"]; hash != "" {
		if c.firstToken, err = httpapi.ParseSecretHash(hash); err != nil {
			return c, refusef("--bootstrap-token-hash %v, as of: printf %%s \"$ONCED_TOKEN\" | sha256sum", err)
		}
	}
	insecure, err := strconv.ParseBool(values["insecure"])
	if err != nil {
		return c, refusef("--insecure %s: use true or false", quote(values["insecure"]))
	}
	if err := c.setTLS(values, insecure); err != nil {
		return c, err
	}
	return c.withAddresses(values["http-advertise"], values["peer-advertise"], insecure)
}

// asksCallers reports whether callers need credentials. While a cluster moves to TLS,
// TLS alone does not require them, because callers without it cannot send them safely.
func (c *serverConfig) asksCallers() bool {
	return c.firstToken != nil || c.tlsDir != "" && !c.httpPlaintext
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
			return nil, refusef("--cluster: %s is not ID=HOST:PEERPORT, as in n1=10.0.0.1:4748", quote(part))
		}
		if err := checkAddress(address); err != nil {
			return nil, refusef("--cluster: %s: %v", quote(part), err)
		}
		members = append(members, cluster.Member{ID: id, Address: address, Learner: slices.Contains(learners, id)})
	}
	for _, id := range learners {
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID == id }) {
			return nil, refusef("--learners: %s is not in --cluster", quote(id))
		}
	}
	return members, nil
}

// withAddresses determines which addresses the node tells others. It refuses addresses
// that cannot work, or that would open the node to strangers.
func (c serverConfig) withAddresses(httpAdvertise, peerAdvertise string, insecure bool) (serverConfig, error) {
	for _, l := range []struct{ flag, address string }{{"--http-addr", c.httpAddr}, {"--peer-addr", c.peerAddr}} {
		if err := checkAddress(l.address); err != nil {
			return c, refusef("%s %s: %v", l.flag, quote(l.address), err)
		}
		if host, port, _ := net.SplitHostPort(l.address); !isLoopback(host) && !insecure && c.tlsDir == "" {
			return c, &exitError{
				exitRefused,
				fmt.Sprintf("%s %s would serve other hosts without TLS: whoever is between could read and change what is said", l.flag, l.address),
				fmt.Sprintf("make certificates with onced init, serve loopback only with %s 127.0.0.1:%s, or give --insecure if every host of that network is trusted", l.flag, port),
			}
		}
	}
	if peerAdvertise == "" {
		peerAdvertise = c.peerAddr
		for _, m := range c.members {
			if m.ID != c.nodeID {
				continue
			}
			peerAdvertise = m.Address
			if isLoopback(hostOf(c.peerAddr)) && !isLoopback(hostOf(m.Address)) {
				return c, refusef("--cluster has %s at %s, but it listens on %s only: set --peer-addr %s", m.ID, m.Address, c.peerAddr, m.Address)
			}
		}
	} else if err := checkAddress(peerAdvertise); err != nil {
		return c, refusef("--peer-advertise %s: %v", quote(peerAdvertise), err)
	}
	if isUnspecified(hostOf(peerAdvertise)) {
		return c, refusef("the other nodes cannot reach this one at %s: set --peer-advertise HOST:PORT", peerAdvertise)
	}
	c.peerAdvertise = peerAdvertise

	scheme := "http://"
	if c.tlsDir != "" && !c.httpPlaintext {
		scheme = "https://"
	}
	base, err := baseURL(scheme, httpAdvertise, c.httpAddr)
	if err != nil {
		return c, err
	}
	c.httpAdvertise = base.String()
	for _, m := range c.members {
		if m.ID == c.nodeID || isLoopback(hostOf(m.Address)) {
			continue
		}
		if isLoopback(hostOf(c.peerAdvertise)) {
			return c, refusef("%s at %s cannot reach this node at %s: set --peer-advertise HOST:PORT", m.ID, m.Address, c.peerAdvertise)
		}
		if isLoopback(base.Hostname()) {
			return c, refusef("clients on other hosts, such as that of %s (%s), cannot reach this node at %s: set --http-advertise HOST:PORT", m.ID, m.Address, c.httpAdvertise)
		}
	}
	return c, nil
}

// baseURL returns the URL that clients are told: --http-advertise or, if that is not
// set, the address that the node listens on.
func baseURL(scheme, advertise, listen string) (*url.URL, error) {
	given := advertise
	if given == "" {
		given = listen
	}
	if !strings.Contains(given, "://") {
		given = scheme + given
	}
	u, err := url.Parse(given)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, refusef("--http-advertise %s: use host:port, or a base URL such as https://onced.example.com", quote(advertise))
	}
	u.Path = ""
	if isUnspecified(u.Hostname()) {
		return nil, refusef("clients cannot reach %s: set --http-advertise HOST:PORT", u.Host)
	}
	return u, nil
}

// checkAddress returns an error unless address is a valid host:port.
func checkAddress(address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("use host:port, as in 127.0.0.1:4747")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("port %s: use 1 to 65535", quote(port))
	}
	return nil
}

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func isUnspecified(host string) bool {
	if host == "" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

// setBackups parses and checks the settings of scheduled backups.
func (c *serverConfig) setBackups(values map[string]string) (err error) {
	c.backups.Dir = values["backup-dir"]
	if c.backups.Every, err = time.ParseDuration(values["backup-every"]); err != nil || c.backups.Every < time.Second {
		return refusef("--backup-every %s: use a duration of 1s or more, as in 1h", quote(values["backup-every"]))
	}
	if c.backups.Keep, err = strconv.Atoi(values["backup-keep"]); err != nil || c.backups.Keep < 1 {
		return refusef("--backup-keep %s: use a number, 1 or more", quote(values["backup-keep"]))
	}
	if c.backups.Dir == "" {
		return nil
	}
	if inside, err := filepath.Rel(c.dataDir, c.backups.Dir); err == nil && inside != ".." && !strings.HasPrefix(inside, "../") {
		return refusef("--backup-dir %s is in --data-dir %s, and would be lost with it: name another", c.backups.Dir, c.dataDir)
	}
	return nil
}

// The values of http-tls and peer-tls.
const (
	tlsRequired = "required"
	tlsOptional = "optional"
)

// setTLS parses and checks the settings of TLS.
func (c *serverConfig) setTLS(values map[string]string, insecure bool) error {
	c.tlsDir = values["tls-dir"]
	for name, plaintext := range map[string]*bool{"http-tls": &c.httpPlaintext, "peer-tls": &c.peerPlaintext} {
		switch v := values[name]; {
		case v != tlsRequired && v != tlsOptional:
			return refusef("--%s %s: use %s or %s", name, quote(v), tlsRequired, tlsOptional)
		case v == tlsOptional && c.tlsDir == "":
			return refusef("--%s %s: there is no TLS without --tls-dir", name, v)
		default:
			*plaintext = v == tlsOptional
		}
	}
	if insecure && c.tlsDir != "" {
		return refusef("--insecure says that there is no TLS, and --tls-dir that there is: leave one of them out. While a cluster moves to TLS: --http-tls %s --peer-tls %[1]s", tlsOptional)
	}
	return nil
}

// certificates opens the files in the TLS directory. It returns nil if there is no TLS.
func (c *serverConfig) certificates(logger *slog.Logger) (*pki.Source, error) {
	if c.tlsDir == "" {
		return nil, nil
	}
	cluster := ""
	s, err := pki.Open(pki.Files{
		Cert: filepath.Join(c.tlsDir, "node.crt"), Key: filepath.Join(c.tlsDir, "node.key"), CA: filepath.Join(c.tlsDir, "ca.crt"),
	}, func(l *pki.Loaded) error {
		// The other nodes will check the same.
		name, err := l.Verify([]*x509.Certificate{l.Cert.Leaf}, x509.ExtKeyUsageClientAuth, time.Now())
		switch {
		case err != nil:
			return err
		case name.Kind != pki.Node || name.ID != c.nodeID:
			return fmt.Errorf("node.crt is that of %s %s, and this node is %s: copy the folder of this node", name.Kind, name.ID, c.nodeID)
		case cluster != "" && name.Cluster != cluster:
			return fmt.Errorf("node.crt is of cluster %s, and this node is in %s", name.Cluster, cluster)
		}
		cluster = name.Cluster
		return nil
	}, logger)
	if err != nil {
		return nil, refusef("--tls-dir %s: %v", c.tlsDir, err)
	}
	return s, nil
}

// endsSoon is how long before the end of a certificate the daily warnings begin.
const endsSoon = 30 * 24 * time.Hour

// warnOfEnd logs a warning each day if the certificate ends soon, until ctx ends.
func warnOfEnd(ctx context.Context, s *pki.Source, logger *slog.Logger) {
	daily := time.NewTicker(24 * time.Hour)
	defer daily.Stop()
	for {
		if end := s.Get().NotAfter(); time.Until(end) < endsSoon {
			logger.Warn("the certificate of this node ends soon: make new ones with \"onced init --renew\" and copy them here; no restart is needed", "ends", end)
		}
		select {
		case <-daily.C:
		case <-ctx.Done():
			return
		}
	}
}

func certificateEnd(s *pki.Source) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "onced_certificate_expires_seconds", Help: "Seconds until the certificate of this node ends.",
	}, func() float64 { return time.Until(s.Get().NotAfter()).Seconds() })
}
