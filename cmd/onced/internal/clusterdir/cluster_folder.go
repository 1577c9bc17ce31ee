// Package clusterdir writes the folder that onced init makes, and onced node add extends: the
// certificate authority, the configuration and certificates of each node, the admin's API token,
// the certificates of clients, and the folders of gateways. It also renders the nodes as Kubernetes Secrets.
package clusterdir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/pki"
)

// Folder is the folder that init makes for a cluster:
//
//	ca/            ca.crt and ca.key, which sign all others
//	n1/ n2/ ...    onced.toml, and tls/ with node.crt, node.key and ca.crt
//	admin/         env.sh, which has the token of the first admin, and ca.crt
//	clients/NAME/  client.crt, client.key and ca.crt
//	NAME/          of a gateway: gateway.toml, gateway.token and ca.crt
//	removed/       former folders of nodes that were added again, and of the authority
//	archive.env    if there is an archive; each node's folder has a copy
//	encryption.keys  if responses are encrypted; each node's folder has a copy
type Folder string

const (
	clientsFolder = "clients"
	removedFolder = "removed"
)

// isReservedFolderName reports whether the cluster's folder uses name for something other than a
// node.
func isReservedFolderName(name string) bool {
	return slices.Contains([]string{"ca", "admin", clientsFolder, removedFolder}, strings.ToLower(name))
}

// CreatedCluster describes a new cluster to the user.
type CreatedCluster struct {
	Cluster string
	End     time.Time // when its certificates expire
}

// Create makes all folders of a new cluster, or none. hosts are more names of the
// nodes, for their certificates. token is the first admin's. encrypt adds a key file.
// archiveEnv is the text of ArchiveFile, or nil.
func (f Folder) Create(
	nodes []NodeAddress, hosts []string, token, tokenHash string, encrypt bool, archiveEnv []byte,
) (m CreatedCluster, err error) {
	if _, err := os.Lstat(string(f)); err == nil {
		return m, &Error{
			Exists,
			fmt.Sprintf("%s already exists, and was not changed", f),
			"use another --dir, or renew its certificates with: onced init --renew",
		}
	}

	// It has the authority's key, so it stays with its creator, also in another user's directory.
	fresh, err := os.MkdirTemp(filepath.Dir(filepath.Clean(string(f))), ".onced-init-")
	if err != nil {
		return m, newFailedError(err)
	}
	defer os.RemoveAll(fresh)

	now := time.Now()
	m.Cluster = "c-" + strings.ToLower(rand.Text()[:8])
	ca, caPair, err := pki.NewAuthority(m.Cluster, now)
	if err != nil {
		return m, newFailedError(err)
	}

	files := map[string][]byte{
		"ca/ca.crt": caPair.Cert, "ca/ca.key": caPair.Key,
		"admin/ca.crt": caPair.Cert, "admin/env.sh": []byte(f.renderAdminEnvScript(nodes, token)),
	}
	if encrypt {
		files[KeyFile] = newEncryptionKeyFile(now)
	}
	if archiveEnv != nil {
		files[ArchiveFile] = archiveEnv
	}

	for _, n := range nodes {
		pair, err := ca.Issue(pki.Node, n.ID, n.certificateHosts(hosts), now)
		if err != nil {
			return m, newFailedError(err)
		}
		m.End = pair.NotAfter()
		members := make([]string, len(nodes))
		for i, m := range nodes {
			members[i] = m.ID + "=" + m.At(m.Peer)
		}
		files[n.ID+"/onced.toml"] = []byte(n.renderNodeConfig(members, fmt.Sprintf(`tls-dir = "tls"
# Of the token in admin/env.sh. Once the cluster has an admin it is not looked at.
bootstrap-token-hash = %q
`, tokenHash)))
		files[n.ID+"/tls/node.crt"], files[n.ID+"/tls/node.key"], files[n.ID+"/tls/ca.crt"] = pair.Cert, pair.Key, caPair.Cert
		n.addEncryptionKeyFile(files, n.ID+"/", files[KeyFile])
		if archiveEnv != nil {
			files[n.ID+"/"+ArchiveFile] = archiveEnv
		}
	}

	if err := writeFilesAtomically(fresh, files); err != nil {
		return m, err
	}
	if err := os.Rename(fresh, string(f)); err != nil {
		return m, newFailedError(err)
	}
	return m, nil
}

// renderNodeConfig returns the onced.toml of a node, with the text more at its end. All paths in it
// are inside the node's folder.
func (a NodeAddress) renderNodeConfig(members []string, more string) string {
	list := make([]string, len(members))
	for i, m := range members {
		list[i] = strconv.Quote(m)
	}
	return fmt.Sprintf(`# Node %s. The keys are the flags of: onced server --help
# Paths are relative to this file.
node-id = %q
cluster = [%s]
http-addr = %q
http-advertise = %q
peer-addr = %q
# With the systemd unit, the node and all commands use /var/lib/onced instead.
data-dir = "data"
# A backup every hour, for two days. On another disk they outlive this one.
# With the systemd unit, the node and all commands use /var/lib/onced-backups instead.
backup-dir = "backups"
%s`, a.ID, a.ID, strings.Join(list, ", "), a.listenAddress(a.HTTP), a.At(a.HTTP), a.listenAddress(a.Peer), more)
}

// renderAdminEnvScript returns env.sh. A shell that reads it can run the client commands as the
// cluster's first admin.
func (f Folder) renderAdminEnvScript(nodes []NodeAddress, token string) string {
	endpoints := make([]string, len(nodes))
	for i, n := range nodes {
		endpoints[i] = "https://" + n.At(n.HTTP)
	}
	here, err := filepath.Abs(filepath.Join(string(f), "admin"))
	if err != nil {
		here = filepath.Join(string(f), "admin")
	}
	return fmt.Sprintf(`# For the commands of onced: . admin/env.sh
onced_admin=%s
# bash knows where this file is now, other shells where it was made. After a move, they try the current folder.
[ -e "$onced_admin/ca.crt" ] || onced_admin=$PWD/%s/admin
[ -z "${BASH_VERSION:-}" ] || eval 'onced_admin=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)'
export ONCED_ENDPOINTS=%s
export ONCED_CA_FILE="$onced_admin/ca.crt"
export ONCED_TOKEN=%s
# onced bootstrap sets the lineage. Commands then refuse any other cluster.
unset ONCED_LINEAGE
unset onced_admin
`, cmdline.Quote(here), cmdline.Quote(filepath.Base(filepath.Dir(here))), strings.Join(endpoints, ","), token)
}

// ShellPath returns the folder as the user types it in a shell. It begins with / or ., so
// that the shell's command . takes it for a path.
func (f Folder) ShellPath() string {
	if s := string(f); strings.HasPrefix(s, "/") || strings.HasPrefix(s, ".") {
		return cmdline.Quote(s)
	}
	return cmdline.Quote("./" + string(f))
}

// readClusterCA reads the certificate and the key that sign all others. It also returns
// that certificate in PEM.
func (f Folder) readClusterCA() (*pki.Authority, []byte, error) {
	return readCAFromDir(filepath.Join(string(f), "ca"))
}

func readCAFromDir(dir string) (*pki.Authority, []byte, error) {
	pair, err := readCertAndKey(filepath.Join(dir, "ca"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, &Error{
			Missing,
			dir + " has no ca.crt and ca.key, which sign certificates",
			"name the folder that onced init made with --dir; if your own CA signs, have it issue the certificates",
		}
	}
	if err != nil {
		return nil, nil, newFailedError(err)
	}
	ca, err := pki.ReadAuthority(pair)
	if err != nil {
		return nil, nil, newFailedError(fmt.Errorf("%s: %w", dir, err))
	}
	return ca, pair.Cert, nil
}

// AddClient makes a certificate for a caller, and returns its folder.
func (f Folder) AddClient(name string) (string, error) {
	if err := pki.CheckID(name); err != nil {
		return "", invalidArgumentf("--client: %v", err)
	}
	ca, caCert, err := f.readClusterCA()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(string(f), clientsFolder, name)
	if _, err := os.Lstat(dir); err == nil {
		return "", &Error{Exists, dir + " already exists, and was not changed", "make new certificates with: onced init --renew"}
	}
	pair, err := ca.Issue(pki.Client, name, nil, time.Now())
	if err != nil {
		return "", newFailedError(err)
	}
	return dir, writeFilesAtomically(dir, map[string][]byte{"client.crt": pair.Cert, "client.key": pair.Key, "ca.crt": caCert})
}

// Renew replaces all certificates of nodes and clients. The new ones of nodes are also
// valid for hosts.
func (f Folder) Renew(hosts []string) (renewed []string, end time.Time, err error) {
	ca, _, err := f.readClusterCA()
	if err != nil {
		return nil, end, err
	}

	var found []string
	for _, pattern := range []string{"*/tls/node.crt", clientsFolder + "/*/client.crt"} {
		some, err := filepath.Glob(filepath.Join(string(f), pattern))
		if err != nil {
			return nil, end, newFailedError(err)
		}
		found = append(found, some...)
	}

	for _, file := range found {
		base := strings.TrimSuffix(file, ".crt")
		old, err := readCertAndKey(base)
		if err != nil {
			return renewed, end, newFailedError(err)
		}
		pair, err := ca.Renew(old, hosts, time.Now())
		if err != nil {
			return renewed, end, newFailedError(fmt.Errorf("%s: %w", file, err))
		}

		dir, name := filepath.Split(base)
		if err := writeFilesAtomically(dir, map[string][]byte{name + ".crt": pair.Cert, name + ".key": pair.Key}); err != nil {
			return renewed, end, err
		}
		shown, _ := filepath.Rel(string(f), filepath.Clean(dir))
		renewed, end = append(renewed, shown), pair.NotAfter()
	}

	if len(renewed) == 0 {
		return nil, end, &Error{
			Missing,
			fmt.Sprintf("there is no certificate of a node or a client in %s", f),
			"name the folder that onced init made with --dir",
		}
	}
	return renewed, end, nil
}

// readCertAndKey reads base.crt and base.key.
func readCertAndKey(base string) (p pki.Pair, err error) {
	if p.Cert, err = pki.ReadPEM(base + ".crt"); err == nil {
		p.Key, err = pki.ReadPEM(base + ".key")
	}
	return p, err
}

// writeFilesAtomically writes files below dir. Each file appears in one step, and only its owner
// can read it.
func writeFilesAtomically(dir string, files map[string][]byte) error {
	for name, content := range files {
		file := filepath.Join(dir, name)
		err := fsowner.MkdirAll(filepath.Dir(file), 0o700)
		if err == nil {
			err = fsowner.ReplaceFile(file, content, fsowner.ReplaceOptions{Sync: fsowner.SyncFileOnly, Mode: 0o600, DraftPath: file + ".new"})
		}
		if err != nil {
			return newFailedError(err)
		}
	}
	return nil
}
