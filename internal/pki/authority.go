package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"
)

const (
	// LeafLife is how long the certificates of nodes and clients are valid.
	LeafLife = 365 * 24 * time.Hour
	// authorityLife is long, because all who trust the authority need its new
	// certificate.
	authorityLife = 10 * 365 * 24 * time.Hour
	// clockSlack lets hosts whose clocks are slow use a new certificate.
	clockSlack = 24 * time.Hour
	// authorityPrefix and the cluster are the common name of an authority.
	authorityPrefix = "onced cluster "
)

// Pair is a certificate and its private key, each in PEM.
type Pair struct{ Cert, Key []byte }

// Authority signs the certificates of one cluster.
type Authority struct {
	Cluster string
	cert    *x509.Certificate
	key     crypto.Signer
}

// NewAuthority creates the authority of a new cluster.
func NewAuthority(cluster string, now time.Time) (*Authority, Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, Pair{}, err
	}
	t := newCertificateTemplate(now, authorityLife)
	t.Subject = pkix.Name{CommonName: authorityPrefix + cluster}
	t.URIs = []*url.URL{{Scheme: "onced", Host: cluster}}
	t.IsCA, t.MaxPathLenZero = true, true
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	pair, cert, err := signCertificate(t, t, key, key)
	return &Authority{cluster, cert, key}, pair, err
}

// ReadAuthority parses what NewAuthority returned.
func ReadAuthority(p Pair) (*Authority, error) {
	cert, key, err := p.parse()
	if err != nil {
		return nil, err
	}
	if !cert.IsCA || len(cert.URIs) != 1 || cert.URIs[0].Scheme != "onced" {
		return nil, errors.New("it is not the authority of a cluster")
	}
	return &Authority{cert.URIs[0].Host, cert, key}, nil
}

// Issue creates a certificate for a client, or for a node that is reached under
// hosts.
func (a *Authority) Issue(kind Kind, id string, hosts []string, now time.Time) (Pair, error) {
	t := newCertificateTemplate(now, LeafLife)
	if t.NotAfter.After(a.cert.NotAfter) {
		t.NotAfter = a.cert.NotAfter
	}
	t.Subject = pkix.Name{CommonName: id}
	t.URIs = []*url.URL{Name{a.Cluster, kind, id}.uri()}
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if kind == Node {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}

	for _, h := range slices.Compact(slices.Sorted(slices.Values(hosts))) {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	pair, _, err := signCertificate(t, a.cert, key, a.key)
	return pair, err
}

// Renew creates a certificate with a new key for the holder of p. A node can get
// more hosts.
func (a *Authority) Renew(p Pair, more []string, now time.Time) (Pair, error) {
	old, _, err := p.parse()
	if err != nil {
		return Pair{}, err
	}
	name, ok := NameIn(old)
	if !ok || name.Cluster != a.Cluster {
		return Pair{}, fmt.Errorf("it is not of cluster %s", a.Cluster)
	}
	hosts := HostsIn(p.Cert)
	if name.Kind == Node {
		hosts = append(hosts, more...)
	}
	return a.Issue(name.Kind, name.ID, hosts, now)
}

// HasSigned reports whether c is a certificate of a's cluster that a has issued.
func (a *Authority) HasSigned(c *x509.Certificate) bool {
	name, _ := NameIn(c)
	return name.Cluster == a.Cluster && c.CheckSignatureFrom(a.cert) == nil
}

// HostsIn returns the names and addresses of the first certificate in PEM text.
func HostsIn(text []byte) []string {
	if c := firstCertificateInPEM(text); c != nil {
		return HostsOf(c)
	}
	return nil
}

// HostsOf returns the names and addresses of a certificate.
func HostsOf(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// firstCertificateInPEM returns the first certificate in PEM text, or nil.
func firstCertificateInPEM(text []byte) *x509.Certificate {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			return c
		}
	}
	return nil
}

// NotAfter returns when the certificate expires.
func (p Pair) NotAfter() time.Time {
	c, _, err := p.parse()
	if err != nil {
		return time.Time{}
	}
	return c.NotAfter
}

func (p Pair) parse() (*x509.Certificate, crypto.Signer, error) {
	c, err := parseKeyPair(p.Cert, p.Key)
	if err != nil {
		return nil, nil, err
	}
	return c.Leaf, c.PrivateKey.(crypto.Signer), nil
}

func newCertificateTemplate(now time.Time, life time.Duration) *x509.Certificate {
	return &x509.Certificate{NotBefore: now.Add(-clockSlack), NotAfter: now.Add(life), BasicConstraintsValid: true}
}

// signCertificate creates a certificate for key. If t has no serial number, it gets a random
// one.
func signCertificate(t, parent *x509.Certificate, key, by crypto.Signer) (p Pair, cert *x509.Certificate, err error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, key.Public(), by)
	if err != nil {
		return p, nil, err
	}
	if cert, err = x509.ParseCertificate(der); err != nil {
		return p, nil, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return p, nil, err
	}
	return Pair{
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}),
	}, cert, nil
}
