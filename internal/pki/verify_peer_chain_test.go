package pki

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"
)

func TestVerifyChecksIssuerValidityAndUsage(t *testing.T) {
	t.Parallel()
	now := time.Now()
	ours, ca := newTestAuthority(t, "c-1")
	theirs, _ := newTestAuthority(t, "c-1") // another authority with the same cluster name
	l := &Loaded{Roots: x509.NewCertPool()}
	l.Roots.AppendCertsFromPEM(ca.Cert)
	n1 := parseLeafCert(t, issueCert(t, ours, Node, "n1", now))

	for name, c := range map[string]struct {
		chain []*x509.Certificate
		usage x509.ExtKeyUsage
		at    time.Time
		want  string // in the error; "": none
	}{
		"a node calls":    {[]*x509.Certificate{n1}, x509.ExtKeyUsageClientAuth, now, ""},
		"a node responds": {[]*x509.Certificate{n1}, x509.ExtKeyUsageServerAuth, now, ""},
		"a slow clock":    {[]*x509.Certificate{n1}, x509.ExtKeyUsageServerAuth, now.Add(-23 * time.Hour), ""},
		"nothing":         {nil, x509.ExtKeyUsageClientAuth, now, "no certificate"},
		"another authority's": {
			[]*x509.Certificate{parseLeafCert(t, issueCert(t, theirs, Node, "n1", now))},
			x509.ExtKeyUsageClientAuth, now,
			"not signed by a trusted authority: its root must be in ca.crt, and its intermediates",
		},
		"expired":           {[]*x509.Certificate{n1}, x509.ExtKeyUsageClientAuth, now.Add(LeafLife + time.Minute), `expired on`},
		"clock years back":  {[]*x509.Certificate{n1}, x509.ExtKeyUsageClientAuth, now.AddDate(-3, 0, 0), "set the clock"},
		"a client responds": {[]*x509.Certificate{parseLeafCert(t, issueCert(t, ours, Client, "gw", now))}, x509.ExtKeyUsageServerAuth, now, "client gw"},
		"the authority":     {[]*x509.Certificate{parseLeafCert(t, ca)}, x509.ExtKeyUsageClientAuth, now, "does not name"},
	} {
		got, err := l.Verify(c.chain, c.usage, c.at)
		if c.want == "" && (err != nil || got.ID != "n1" || got.Cluster != "c-1" || got.Kind != Node) ||
			c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: Verify = %v, %v; want the error %q, or node n1 of c-1 if that is empty",
				name, got, err, c.want)
		}
	}
}
