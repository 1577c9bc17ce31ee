package admin

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/pki"
)

// Who issues the certificate of a node that onced node add invites.

// fetchNodeCertificates returns the certificates of the nodes at the endpoints. If a proxy ends TLS
// there, it asks at the nodes' own addresses.
func fetchNodeCertificates(
	ctx context.Context, caller apicall.SinglePassCaller, nodes []idem.NodeStatus,
) clusterdir.PresentedChains {
	endpoints := slices.Clone(caller.Endpoints)
	var direct []string
	for _, n := range nodes {
		if n.Alive() {
			direct = append(direct, n.HTTPAddress)
		} else if len(endpoints) > 1 {
			endpoints = slices.DeleteFunc(endpoints, func(e string) bool { return e == n.HTTPAddress })
		}
	}
	if shown := fetchCertificateChains(ctx, caller, endpoints); len(shown) > 0 {
		return shown
	}
	return fetchCertificateChains(ctx, caller, direct)
}

func fetchCertificateChains(ctx context.Context, caller apicall.SinglePassCaller, bases []string) clusterdir.PresentedChains {
	transport := apicall.NewTransport(caller.Certificates, 0, pki.OperatorProtocol)
	transport.DisableKeepAlives = true
	ctx, cancel := context.WithTimeout(ctx, caller.Timeout)
	defer cancel()
	shown := make(clusterdir.PresentedChains, len(bases))
	var asking sync.WaitGroup
	for i, base := range bases {
		asking.Go(func() { shown[i] = fetchNodeCertificateChain(ctx, transport, base) })
	}
	asking.Wait()
	return slices.DeleteFunc(shown, func(chain []*x509.Certificate) bool { return chain == nil })
}

// fetchNodeCertificateChain returns the verified chain of the node at base, or nil if no node shows one.
func fetchNodeCertificateChain(ctx context.Context, transport http.RoundTripper, base string) []*x509.Certificate {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/healthz", nil)
	if err != nil {
		return nil
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	if res.TLS == nil || len(res.TLS.VerifiedChains) == 0 {
		return nil
	}
	chain := res.TLS.VerifiedChains[0]
	if name, ok := pki.NameIn(chain[0]); !ok || name.Kind != pki.Node {
		return nil
	}
	return chain
}

// chooseCertificateIssuer completes join for a cluster with TLS, and returns what to tell the operator
// about the certificate. onced signs only with the authority that has signed the running
// nodes. ca is the value of --ca.
func chooseCertificateIssuer(
	a *cli.App, join *clusterdir.Join, shown clusterdir.PresentedChains, f clusterdir.Folder, ca string,
	addr clusterdir.NodeAddress,
) (note string, err error) {
	dir := cmp.Or(ca, filepath.Join(string(f), "ca"))
	unfit := shown.CheckAuthority(dir)
	switch {
	case unfit != nil && ca != "":
		return "", unfit
	case unfit != nil && len(shown) == 0:
		return "", cli.NewExitError(
			cli.ExitUnavailable, "no node has shown its certificate, so it is not known which one "+addr.ID+" needs",
			"name a node in --endpoints, and not a proxy that ends TLS",
		)
	case unfit != nil:
		join.Roots = shown.Roots()
		hosts := slices.Concat([]string{addr.Host}, join.Hosts, shown.SharedHosts(join.Members))
		return describeCertificateToIssue(shown, f, addr, hosts, unfit), nil
	case len(shown) == 0:
		fmt.Fprintf(a.Stderr, "warning: no node has shown its certificate, as behind a proxy that ends TLS: "+
			"%s joins only if the cluster still trusts %s\n", addr.ID, dir)
	}

	join.CA = dir
	shared := f.SharedHosts(join.Members)
	if len(shared) == 0 {
		return "", nil
	}
	join.Hosts = append(join.Hosts, shared...)
	return "  its certificate has the names that the others share: " + strings.Join(shared, ", ") + "\n", nil
}

// describeCertificateToIssue describes the certificate that onced could not sign, because of unfit.
func describeCertificateToIssue(
	shown clusterdir.PresentedChains, f clusterdir.Folder, p clusterdir.NodeAddress, hosts []string, unfit error,
) string {
	location := "tls.crt (with its intermediates) and tls.key in " + filepath.Join(string(f), p.ID, "tls")
	if p.IsPod() {
		location = "the pod's TLS Secret"
	}
	slices.Sort(hosts)
	note := fmt.Sprintf(`  it has no certificate yet: have your CA issue this one
    URI    %s
    hosts  %s
    usage  server and client authentication
    into   %s
`, shown.NameOf(p.ID), strings.Join(slices.Compact(hosts), ", "), location)
	if pki.SignedByOnced(shown[0][0]) {
		note += "  or run this again with the --dir or --ca of this cluster's onced init: " + unfit.Error() + "\n"
	}
	return note
}
