package clusterdir

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/onced/onced/internal/pki"
)

// PresentedChains has the verified certificate chains that the nodes of a running cluster have presented,
// each from the node's certificate to its root. They show which authority signs for the cluster
// now. The folder cannot show that, because its authority may have been replaced.
type PresentedChains [][]*x509.Certificate

// CheckAuthority returns why the authority in dir cannot sign a node that the others trust,
// or nil.
func (c PresentedChains) CheckAuthority(dir string) error {
	authority, _, err := readCAFromDir(dir)
	if err != nil {
		return err
	}
	for _, chain := range c {
		if !authority.HasSigned(chain[0]) {
			name, _ := pki.NameIn(chain[0])
			return &Error{
				Invalid,
				fmt.Sprintf("the authority in %s has not signed the certificate of %s, so the cluster may not trust it",
					dir, name.ID),
				"name another with --ca, or leave --ca out to learn which certificate to issue",
			}
		}
	}
	return nil
}

// NameOf returns the name that the certificate of a new node needs. c must not be empty.
func (c PresentedChains) NameOf(id string) pki.Name {
	name, _ := pki.NameIn(c[0][0])
	name.ID = id
	return name
}

// Roots returns the roots of all chains, in PEM.
func (c PresentedChains) Roots() []byte {
	var roots []byte
	for _, chain := range c {
		root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[len(chain)-1].Raw})
		if !bytes.Contains(roots, root) {
			roots = append(roots, root...)
		}
	}
	return roots
}

// SharedHosts is Folder.SharedHosts for these certificates. c must not be empty.
func (c PresentedChains) SharedHosts(members []string) []string {
	shared := pki.HostsOf(c[0][0])
	for _, chain := range c {
		hosts := pki.HostsOf(chain[0])
		shared = slices.DeleteFunc(shared, func(h string) bool { return !slices.Contains(hosts, h) })
	}
	return withoutMembersOwnHosts(shared, members)
}
