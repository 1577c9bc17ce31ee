package pki

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"
)

func newTestAuthority(t *testing.T, name string) (*Authority, Pair) {
	t.Helper()
	a, p, err := NewAuthority(name, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return a, p
}

func issueCert(t *testing.T, a *Authority, kind Kind, id string, at time.Time) Pair {
	t.Helper()
	p, err := a.Issue(kind, id, []string{"10.0.0.1", "node.example"}, at)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func parseLeafCert(t *testing.T, p Pair) *x509.Certificate {
	t.Helper()
	c, _, err := p.parse()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestRenewKeepsTheNamesAndReplacesTheKey(t *testing.T) {
	t.Parallel()
	then := time.Now().Add(-300 * 24 * time.Hour)
	a, ca := newTestAuthority(t, "c-1")
	old := issueCert(t, a, Node, "n1", then)
	read, err := ReadAuthority(ca)
	if err != nil {
		t.Fatal(err)
	}

	p, err := read.Renew(old, []string{"onced.example.com"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	former, renewed := parseLeafCert(t, old), parseLeafCert(t, p)
	if renewed.URIs[0].String() != former.URIs[0].String() || renewed.VerifyHostname("10.0.0.1") != nil ||
		renewed.VerifyHostname("node.example") != nil || renewed.VerifyHostname("onced.example.com") != nil {
		t.Errorf("the renewed certificate names %v %v %v, want the old names and onced.example.com",
			renewed.URIs, renewed.IPAddresses, renewed.DNSNames)
	}
	if !renewed.NotAfter.After(former.NotAfter) || bytes.Equal(p.Key, old.Key) {
		t.Error("the renewed certificate has the old key, or expires no later than the old one")
	}
	if err := renewed.CheckSignatureFrom(parseLeafCert(t, ca)); err != nil {
		t.Error(err)
	}

	other, _ := newTestAuthority(t, "c-2")
	if _, err := other.Renew(old, nil, time.Now()); err == nil {
		t.Error("Renew accepted a certificate of another cluster")
	}
	if _, err := ReadAuthority(old); err == nil {
		t.Error("ReadAuthority accepted a node's certificate")
	}
}
