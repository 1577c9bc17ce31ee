package pki

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestOverdueRenewalDependsOnTheCertificatesLifetime(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	now := time.Now()
	valid := func(age, left time.Duration) *x509.Certificate {
		return &x509.Certificate{NotBefore: now.Add(-age), NotAfter: now.Add(left)}
	}
	root := valid(day, 3650*day)
	for what, x := range map[string]struct {
		leaf, issuer *x509.Certificate
		overdue      bool
	}{
		"72 hours, new":             {valid(0, 72*time.Hour), root, false},
		"72 hours, at its renewal":  {valid(49*time.Hour, 23*time.Hour), root, false},
		"72 hours, renewal missed":  {valid(58*time.Hour, 14*time.Hour), root, true},
		"an hour, new":              {valid(time.Minute, time.Hour), root, false},
		"a year, 15 days left":      {valid(350*day, 15*day), root, false},
		"a year, 13 days left":      {valid(352*day, 13*day), root, true},
		"expired":                   {valid(day, -time.Second), root, true},
		"new, under an aged issuer": {valid(0, 72*time.Hour), valid(3650*day, 10*day), true},
	} {
		l := Loaded{expiry: expiryOfChain([]*x509.Certificate{x.leaf, x.issuer})}
		if l.Overdue(now) != x.overdue || !l.NotAfter().Equal(x.leaf.NotAfter) {
			t.Errorf("%s: Overdue = %t, NotAfter = %s; want %t, %s",
				what, l.Overdue(now), l.NotAfter(), x.overdue, x.leaf.NotAfter)
		}
	}
}
