package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// dateLayout is the format of dates for people.
const dateLayout = "2 January 2006"

// NotYetValidError says that a certificate begins later than this machine's clock shows.
type NotYetValidError struct {
	holder    string
	now, from time.Time
}

func (e *NotYetValidError) Error() string {
	layout := dateLayout
	if e.from.Sub(e.now) < 48*time.Hour {
		layout += " 15:04:05 MST"
	}
	return fmt.Sprintf("this machine's clock says %s, and the certificate of %s is valid only from %s: set the clock",
		e.now.UTC().Format(layout), e.holder, e.from.UTC().Format(layout))
}

// Verify returns the name in the first certificate of chain, which the other side
// of a connection has shown. It returns an error unless the trusted authorities
// have signed it, it is valid now, and it may be used for usage.
func (l *Loaded) Verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (Name, error) {
	if len(chain) == 0 {
		return Name{}, errors.New("no certificate was presented")
	}

	leaf := chain[0]
	name, named := NameIn(leaf)
	holder := "an unauthenticated peer"
	if named {
		holder = string(name.Kind) + " " + name.ID
	}

	_, err := l.verifyChain(chain, usage, now)
	invalid := x509.CertificateInvalidError{}
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && now.Before(leaf.NotBefore):
		return Name{}, &NotYetValidError{holder, now, leaf.NotBefore}
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && now.After(leaf.NotAfter):
		return Name{}, fmt.Errorf("the certificate of %s expired on %s: %s",
			holder, leaf.NotAfter.Format(dateLayout), HowToRenew(leaf))
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return Name{}, fmt.Errorf("the certificate of %s has the wrong extended key usage: "+
			"a node needs both serverAuth and clientAuth", holder)
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return Name{}, fmt.Errorf("the certificate of %s is not signed by a trusted authority: "+
			"its root must be in ca.crt, and its intermediates must follow it in its own file", holder)
	case err != nil:
		return Name{}, fmt.Errorf("the certificate of %s: %w", holder, err)
	case !named:
		return Name{}, errors.New("the certificate does not name a node or a client of a cluster: " +
			"it needs one URI onced://CLUSTER/node/ID or onced://CLUSTER/client/NAME")
	}
	return name, nil
}

func (l *Loaded) verifyChain(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	return chain[0].Verify(x509.VerifyOptions{
		Roots: l.Roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage},
	})
}
