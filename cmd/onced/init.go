package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

func (a *app) initCommand() *cobra.Command {
	var (
		dir    string
		renew  bool
		client string
		hosts  []string
	)
	cmd := &cobra.Command{
		Use:   "init NODE=HOST[:HTTPPORT[:PEERPORT]]...",
		Short: "Make the certificates and settings of a secure cluster",
		Long: `Make the certificates and settings of a secure cluster: one folder a machine,
and one for whoever looks after the cluster. HOST is where callers and the other
nodes reach the node. Ports are 4747 and the one after it unless they are given.

The folder ca/ can make certificates that every node trusts: keep it off the
servers, and keep it. --renew makes new certificates for all nodes and clients
before the old ones end, after a year; --client makes one for a caller. Copied
to where the old ones are, new certificates are in use within seconds, without a
restart.`,
		Example: `  onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  onced init n1=127.0.0.1:4747 n2=127.0.0.1:4757 n3=127.0.0.1:4767
  onced init --client gateway-eu
  onced init --renew
  onced init --renew --host onced.example.com`,
		Args: cobra.ArbitraryArgs,
		RunE: func(_ *cobra.Command, args []string) error {
			f := clusterFolder(dir)
			if err := checkHosts(hosts); err != nil {
				return err
			}
			switch {
			case client != "" && len(hosts) > 0:
				return usagef("--host is for nodes: nobody connects to a client")
			case (renew || client != "") && len(args) > 0 || renew && client != "":
				return usagef("one thing at a time: nodes for a new cluster, --renew, or --client")
			case renew:
				return a.initRenew(f, hosts)
			case client != "":
				return a.initClient(f, client)
			}
			nodes, err := parsePlaces(args)
			if err != nil {
				return err
			}
			return a.initCluster(f, nodes, hosts)
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&dir, "dir", "onced-cluster", "folder of the cluster's folders; it is made")
	cmd.Flags().BoolVar(&renew, "renew", false, "make new certificates for all nodes and clients in --dir")
	cmd.Flags().StringVar(&client, "client", "", "NAME of a caller to make a certificate for")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, hostUsage)
	return cmd
}

func (a *app) initCluster(f clusterFolder, nodes []place, hosts []string) error {
	made, err := f.create(nodes, hosts)
	if err != nil {
		return err
	}
	folders := make([]string, len(nodes))
	for i, n := range nodes {
		folders[i] = n.id + "/"
	}
	list := strings.Join(folders, " ")
	width := max(len(list), len("admin/"))
	_, err = fmt.Fprintf(a.stdout, `made %s for cluster %s, certificates good until %s
  %-*s  one folder a machine: copy it there, then: onced server --config %s/onced.toml
  %-*s  for you, with the admin's token: . %s/admin/env.sh, then: onced node ls
  %-*s  signs certificates of this cluster: keep it off the servers
`, f, made.cluster, made.end.Format("2006-01-02"), width, list, nodes[0].id, width, "admin/", f.shell(), width, "ca/")
	return err
}

func (a *app) initClient(f clusterFolder, name string) error {
	dir, err := f.addClient(name)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.stdout, `made %s
  copy it to where %s runs, and set there:
  ONCED_CA_FILE=%s/ca.crt ONCED_CLIENT_CERT=%[3]s/client.crt
  it needs no token, and may do what the credential of its name may:
  onced token add %[3]s --role write -n default
`, dir, name, name)
	return err
}

func (a *app) initRenew(f clusterFolder, hosts []string) error {
	renewed, end, err := f.renew(hosts)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.stdout, `new certificates for %s, good until %s
  copy each to where the old one is; no restart is needed
`, strings.Join(renewed, ", "), end.Format("2006-01-02"))
	return err
}

// clusterFolder is the folder that init makes for a cluster:
//
//	ca/            ca.crt and ca.key, which sign all others
//	n1/ n2/ ...    onced.toml, and tls/ with node.crt, node.key and ca.crt
//	admin/         env.sh, which has the token of the first admin, and ca.crt
//	clients/NAME/  client.crt, client.key and ca.crt
//	removed/       former folders of nodes that were added again
type clusterFolder string

const (
	clientsFolder = "clients"
	removedFolder = "removed"
)

// isOwnFolder reports whether name is a folder of another kind, so that no node can
// have it.
func isOwnFolder(name string) bool {
	return slices.Contains([]string{"ca", "admin", clientsFolder, removedFolder}, strings.ToLower(name))
}

// madeCluster describes a new cluster to the user.
type madeCluster struct {
	cluster string
	end     time.Time // when its certificates expire
}

// create makes all folders of a new cluster, or none. hosts are more names of the
// nodes, for their certificates.
func (f clusterFolder) create(nodes []place, hosts []string) (m madeCluster, err error) {
	if _, err := os.Lstat(string(f)); err == nil {
		return m, &exitError{exitConflict, fmt.Sprintf("%s is there already, and nothing in it was changed", f), "take another --dir, or make new certificates for it with: onced init --renew"}
	}
	fresh, err := os.MkdirTemp(filepath.Dir(filepath.Clean(string(f))), ".onced-init-")
	if err != nil {
		return m, initError(err)
	}
	defer os.RemoveAll(fresh)
	now := time.Now()
	m.cluster = "c-" + strings.ToLower(rand.Text()[:8])
	ca, caPair, err := pki.NewAuthority(m.cluster, now)
	if err != nil {
		return m, initError(err)
	}
	token := httpapi.NewSecret(fsm.RoleAdmin)
	files := map[string][]byte{
		"ca/ca.crt": caPair.Cert, "ca/ca.key": caPair.Key,
		"admin/ca.crt": caPair.Cert, "admin/env.sh": []byte(f.env(nodes, token)),
	}
	for _, n := range nodes {
		pair, err := ca.Issue(pki.Node, n.id, n.hosts(hosts), now)
		if err != nil {
			return m, initError(err)
		}
		m.end = pair.NotAfter()
		members := make([]string, len(nodes))
		for i, m := range nodes {
			members[i] = m.id + "=" + m.at(m.peer)
		}
		files[n.id+"/onced.toml"] = []byte(n.settings(members, fmt.Sprintf(`tls-dir = "tls"
# Of the token in admin/env.sh. Once the cluster has an admin it is not looked at.
bootstrap-token-hash = %q
`, hashText(token))))
		files[n.id+"/tls/node.crt"], files[n.id+"/tls/node.key"], files[n.id+"/tls/ca.crt"] = pair.Cert, pair.Key, caPair.Cert
	}
	if err := write(fresh, files); err != nil {
		return m, err
	}
	if err := os.Rename(fresh, string(f)); err != nil {
		return m, initError(err)
	}
	return m, nil
}

// settings returns the onced.toml of a node, which ends with more. All paths in it are
// inside the node's folder.
func (p place) settings(members []string, more string) string {
	list := make([]string, len(members))
	for i, m := range members {
		list[i] = quote(m)
	}
	return fmt.Sprintf(`# Node %s. The keys are the flags of: onced server --help
# Paths are relative to this file.
node-id = %q
cluster = [%s]
http-addr = %q
http-advertise = %q
peer-addr = %q
data-dir = "data"
# A backup every hour, for two days. On another disk they outlive this one.
backup-dir = "backups"
%s`, p.id, p.id, strings.Join(list, ", "), p.listen(p.http), p.at(p.http), p.listen(p.peer), more)
}

// env returns env.sh. A shell that reads it can run the client commands as the
// cluster's first admin.
func (f clusterFolder) env(nodes []place, token string) string {
	endpoints := make([]string, len(nodes))
	for i, n := range nodes {
		endpoints[i] = "https://" + n.at(n.http)
	}
	here, err := filepath.Abs(filepath.Join(string(f), "admin"))
	if err != nil {
		here = filepath.Join(string(f), "admin")
	}
	return fmt.Sprintf(`# For the commands of onced: . admin/env.sh
onced_admin=%s
# bash knows where this file is now, other shells where it was made.
[ -z "${BASH_VERSION:-}" ] || eval 'onced_admin=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)'
export ONCED_ENDPOINTS=%s
export ONCED_CA_FILE="$onced_admin/ca.crt"
export ONCED_TOKEN=%s
unset onced_admin
`, cmdline.Quote(here), strings.Join(endpoints, ","), token)
}

// shell returns the folder as the user types it in a shell. It begins with / or ., so
// that the shell's command . takes it for a path.
func (f clusterFolder) shell() string {
	if s := string(f); strings.HasPrefix(s, "/") || strings.HasPrefix(s, ".") {
		return cmdline.Quote(s)
	}
	return cmdline.Quote("./" + string(f))
}

// authority reads the certificate and the key that sign all others. It also returns
// that certificate in PEM.
func (f clusterFolder) authority() (*pki.Authority, []byte, error) {
	return readAuthority(filepath.Join(string(f), "ca"))
}

func readAuthority(dir string) (*pki.Authority, []byte, error) {
	pair, err := readPair(filepath.Join(dir, "ca"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, &exitError{exitNotFound, dir + " has no ca.crt and ca.key, which sign certificates", "name the folder that onced init made with --dir"}
	}
	if err != nil {
		return nil, nil, initError(err)
	}
	ca, err := pki.ReadAuthority(pair)
	if err != nil {
		return nil, nil, initError(fmt.Errorf("%s: %w", dir, err))
	}
	return ca, pair.Cert, nil
}

// addClient makes a certificate for a caller, and returns its folder.
func (f clusterFolder) addClient(name string) (string, error) {
	if err := pki.CheckID(name); err != nil {
		return "", usagef("--client: %v", err)
	}
	ca, caCert, err := f.authority()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(string(f), clientsFolder, name)
	if _, err := os.Lstat(dir); err == nil {
		return "", &exitError{exitConflict, dir + " is there already, and nothing in it was changed", "make new certificates with: onced init --renew"}
	}
	pair, err := ca.Issue(pki.Client, name, nil, time.Now())
	if err != nil {
		return "", initError(err)
	}
	return dir, write(dir, map[string][]byte{"client.crt": pair.Cert, "client.key": pair.Key, "ca.crt": caCert})
}

// renew replaces all certificates of nodes and clients. The new ones of nodes are also
// valid for hosts.
func (f clusterFolder) renew(hosts []string) (renewed []string, end time.Time, err error) {
	ca, _, err := f.authority()
	if err != nil {
		return nil, end, err
	}
	var found []string
	for _, pattern := range []string{"*/tls/node.crt", clientsFolder + "/*/client.crt"} {
		some, err := filepath.Glob(filepath.Join(string(f), pattern))
		if err != nil {
			return nil, end, initError(err)
		}
		found = append(found, some...)
	}
	for _, file := range found {
		base := strings.TrimSuffix(file, ".crt")
		old, err := readPair(base)
		if err != nil {
			return renewed, end, initError(err)
		}
		pair, err := ca.Renew(old, hosts, time.Now())
		if err != nil {
			return renewed, end, initError(fmt.Errorf("%s: %w", file, err))
		}
		dir, name := filepath.Split(base)
		if err := write(dir, map[string][]byte{name + ".crt": pair.Cert, name + ".key": pair.Key}); err != nil {
			return renewed, end, err
		}
		shown, _ := filepath.Rel(string(f), filepath.Clean(dir))
		renewed, end = append(renewed, shown), pair.NotAfter()
	}
	if len(renewed) == 0 {
		return nil, end, &exitError{exitNotFound, fmt.Sprintf("there is no certificate of a node or a client in %s", f), "name the folder that onced init made with --dir"}
	}
	return renewed, end, nil
}

// replace moves the folder fresh to where the folder of a node belongs. If the node
// already has a folder, that is kept, because it may contain data. former is its new
// path, or "" if there was none.
func (f clusterFolder) replace(id, fresh string) (former string, err error) {
	folder := filepath.Join(string(f), id)
	if _, err := os.Lstat(folder); err == nil {
		former = filepath.Join(string(f), removedFolder, id+time.Now().Format("-2006-01-02-150405"))
		for _, err := os.Lstat(former); err == nil; _, err = os.Lstat(former) { // another one from the same second
			former += "-1"
		}
		if err := os.MkdirAll(filepath.Dir(former), 0o700); err != nil {
			return "", initError(err)
		}
		if err := os.Rename(folder, former); err != nil {
			return "", initError(err)
		}
	}
	if err := os.Rename(fresh, folder); err != nil {
		return former, initError(err)
	}
	return former, nil
}

// readPair reads base.crt and base.key.
func readPair(base string) (p pki.Pair, err error) {
	if p.Cert, err = os.ReadFile(base + ".crt"); err == nil {
		p.Key, err = os.ReadFile(base + ".key")
	}
	return p, err
}

// write writes files below dir. Each appears in one step, and only its owner can read
// it.
func write(dir string, files map[string][]byte) error {
	for name, content := range files {
		file := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(file), 0o700)
		if err == nil {
			err = os.WriteFile(file+".new", content, 0o600)
		}
		if err == nil {
			err = os.Rename(file+".new", file)
		}
		if err != nil {
			return initError(err)
		}
	}
	return nil
}

func initError(err error) error { return &exitError{exitInternal, err.Error(), ""} }

// place is a new node and its address.
type place struct {
	id, host   string
	http, peer int // ports
}

func (p place) at(port int) string { return net.JoinHostPort(p.host, strconv.Itoa(port)) }

// hosts returns the names and addresses that callers may use for the node. Its
// certificate is valid for them.
func (p place) hosts(more []string) []string {
	return append([]string{p.host, "localhost", "127.0.0.1", "::1"}, more...)
}

// listen returns the address to listen on. Loopback stays loopback. Otherwise it is
// every address of the machine, because others may reach it by one that it does not
// know.
func (p place) listen(port int) string {
	if netaddr.IsLoopback(p.host) {
		return p.at(port)
	}
	return ":" + strconv.Itoa(port)
}

const placeExample = "use NODE=HOST[:HTTPPORT[:PEERPORT]], as in n1=10.0.0.1 or n1=10.0.0.1:4747:4748"

// parsePlaces parses the nodes that init is given. No two may share a name or an
// address.
func parsePlaces(args []string) (places []place, err error) {
	if len(args) == 0 {
		return nil, usagef("which nodes? Give each its name and host, as in: onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	}
	taken := map[string]string{}
	for _, arg := range args {
		p, err := parsePlace(arg)
		if err != nil {
			return nil, err
		}
		for _, what := range []string{"the name " + p.id, p.at(p.http), p.at(p.peer)} {
			if other := taken[what]; other != "" {
				return nil, usagef("%s and %s both have %s: give each node a name and ports of its own, as in n2=%s", other, quote(arg), what, place{host: p.host}.at(p.http+portStep))
			}
			taken[what] = quote(arg)
		}
		places = append(places, p)
	}
	return places, nil
}

var hostPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

func parsePlace(arg string) (p place, err error) {
	id, rest, ok := strings.Cut(arg, "=")
	if !ok {
		return p, usagef("%s: %s", quote(arg), placeExample)
	}
	if err := pki.CheckID(id); err != nil {
		return p, usagef("%s: %v", quote(arg), err)
	}
	if isOwnFolder(id) {
		return p, usagef("%s: %s is a folder of another kind: take another name", quote(arg), id)
	}
	host, ports, _ := strings.Cut(rest, ":")
	if inner, after, ok := strings.Cut(strings.TrimPrefix(rest, "["), "]"); ok && strings.HasPrefix(rest, "[") {
		host, ports = inner, strings.TrimPrefix(after, ":")
	}
	if !isHost(host) {
		return p, usagef("%s: %s is no host that others can reach: %s", quote(arg), quote(host), placeExample)
	}
	p = place{id: id, host: host, http: defaultBasePort}
	httpText, peerText, two := strings.Cut(ports, ":")
	if ports != "" {
		if p.http, err = parsePort(httpText); err != nil {
			return p, usagef("%s: port %s: use 1 to 65535", quote(arg), quote(httpText))
		}
	}
	p.peer = p.http + 1
	if two {
		if p.peer, err = parsePort(peerText); err != nil {
			return p, usagef("%s: port %s: use 1 to 65535", quote(arg), quote(peerText))
		}
	}
	return p, nil
}

// isHost reports whether host is a name or an address by which others could reach a
// machine.
func isHost(host string) bool {
	return !netaddr.IsUnspecified(host) && (net.ParseIP(host) != nil || hostPattern.MatchString(host))
}

const hostUsage = "more names that callers reach the nodes under, as that of a load balancer"

// checkHosts checks the hosts of --host.
func checkHosts(hosts []string) error {
	for _, h := range hosts {
		if !isHost(h) {
			return usagef("--host: %s is no host that others can reach", quote(h))
		}
	}
	return nil
}

func parsePort(s string) (int, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err == nil && n == 0 {
		err = strconv.ErrRange
	}
	return int(n), err
}
