package clusterdir

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/onced/onced/internal/pki"
)

// Shown has the verified chains that the nodes of a running cluster have shown, each from
// the node's certificate to its root. They tell who signs for the cluster now, which the
// folder does not: its authority may have been replaced.
type Shown [][]*x509.Certificate

// CheckAuthority returns why the authority in dir cannot sign a node that the others trust,
// or nil.
func (s Shown) CheckAuthority(dir string) error {
	authority, _, err := readAuthority(dir)
	if err != nil {
		return err
	}
	for _, chain := range s {
		if !authority.HasSigned(chain[0]) {
			name, _ := pki.NameIn(chain[0])
			return &Error{
				Invalid, fmt.Sprintf("the authority in %s has not signed the certificate of %s, so the cluster may not trust it", dir, name.ID),
				"name another with --ca, or leave --ca out to learn which certificate to issue",
			}
		}
	}
	return nil
}

// NameOf returns the name that the certificate of a new node needs. s must not be empty.
func (s Shown) NameOf(id string) pki.Name {
	name, _ := pki.NameIn(s[0][0])
	name.ID = id
	return name
}

// Roots returns the roots of all chains, in PEM.
func (s Shown) Roots() []byte {
	var roots []byte
	for _, chain := range s {
		root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[len(chain)-1].Raw})
		if !bytes.Contains(roots, root) {
			roots = append(roots, root...)
		}
	}
	return roots
}

// SharedHosts is Folder.SharedHosts for these certificates. s must not be empty.
func (s Shown) SharedHosts(members []string) []string {
	shared := pki.HostsOf(s[0][0])
	for _, chain := range s {
		hosts := pki.HostsOf(chain[0])
		shared = slices.DeleteFunc(shared, func(h string) bool { return !slices.Contains(hosts, h) })
	}
	return withoutOwnHosts(shared, members)
}
