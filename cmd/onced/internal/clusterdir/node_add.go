package clusterdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/internal/textfile"
)

// ArchiveFile has the variables of the archive, beside a node's settings. The operator writes it.
const ArchiveFile = "archive.env"

// Join is what a new node needs to join a running cluster.
type Join struct {
	Members   []string // the other nodes, as ID=HOST:PEERPORT
	Token     string
	CA        string   // folder with ca.crt and ca.key; "": onced does not sign
	Roots     []byte   // without CA: ca.crt of a node whose certificate another issues; nil: the cluster has no TLS
	Hosts     []string // more names for the node's certificate
	AdminHash string   // without TLS: makes the node ask callers for credentials
}

// AddNode makes the folder of a new node. It first does everything that can fail here,
// and only then calls invite, which changes the cluster. former is as for replaceNodeFolderKeepingOld.
func (f Folder) AddNode(addr NodeAddress, j Join, invite func() error) (former string, err error) {
	settings := fmt.Sprintf("# Good for this disk and one hour. Once the node has joined it is not looked at.\n"+
		"join = %q\n", j.Token)
	files := map[string][]byte{}
	if j.CA != "" {
		authority, caCert, err := readCAFromDir(j.CA)
		if err != nil {
			return "", err
		}
		pair, err := authority.Issue(pki.Node, addr.ID, addr.certificateHosts(j.Hosts), time.Now())
		if err != nil {
			return "", newFailedError(err)
		}
		files["tls/node.crt"], files["tls/node.key"], files["tls/ca.crt"] = pair.Cert, pair.Key, caCert
		settings = "tls-dir = \"tls\"\n" + settings
	} else if j.Roots != nil {
		files["tls/ca.crt"] = j.Roots
		settings = "tls-dir = \"tls\"\n" + settings
	} else if !netaddr.IsLoopback(addr.Host) {
		settings = "insecure = true\n" + settings
	}
	if j.AdminHash != "" {
		settings += fmt.Sprintf("bootstrap-token-hash = %q\n", j.AdminHash)
	}
	files["onced.toml"] = []byte(addr.renderNodeConfig(append(j.Members, addr.ID+"="+addr.At(addr.Peer)), settings))

	keys, err := f.readEncryptionKeyFile()
	if err != nil {
		return "", err
	}
	addr.addEncryptionKeyFile(files, "", keys)

	archive, err := textfile.Read(filepath.Join(string(f), ArchiveFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", newFailedError(err)
	}
	if err == nil && !addr.IsPod() {
		files[ArchiveFile] = archive
	}

	fresh := filepath.Join(string(f), addr.ID) + ".new"
	defer func() {
		_ = os.RemoveAll(fresh)
		_ = os.Remove(string(f)) // only if it is empty
	}()
	if err := writeFilesAtomically(fresh, files); err != nil {
		return "", err
	}
	if err := invite(); err != nil {
		return "", err
	}
	return f.replaceNodeFolderKeepingOld(addr.ID, fresh)
}

// replaceNodeFolderKeepingOld moves the folder fresh to the subfolder id. An existing subfolder is moved to
// removed/, because it may contain data. former is its new path, or "" if there was none.
func (f Folder) replaceNodeFolderKeepingOld(id, fresh string) (former string, err error) {
	folder := filepath.Join(string(f), id)
	if _, err := os.Lstat(folder); err == nil {
		former = filepath.Join(string(f), removedFolder, id+time.Now().Format("-2006-01-02-150405"))
		for _, err := os.Lstat(former); err == nil; _, err = os.Lstat(former) { // another one from the same second
			former += "-1"
		}
		if err := fsowner.MkdirAll(filepath.Dir(former), 0o700); err != nil {
			return "", newFailedError(err)
		}
		if err := os.Rename(folder, former); err != nil {
			return "", newFailedError(err)
		}
	}
	if err := os.Rename(fresh, folder); err != nil {
		return former, newFailedError(err)
	}
	return former, nil
}
