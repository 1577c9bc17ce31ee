package pki

import (
	"crypto/x509"
	"net/url"
	"strings"
	"testing"
)

func TestNameInAcceptsExactlyOneWellFormedOncedURI(t *testing.T) {
	t.Parallel()
	for uris, want := range map[string]string{
		"onced://c-1/node/n1":                        "onced://c-1/node/n1",
		"onced://c-1/client/gateway-eu":              "onced://c-1/client/gateway-eu",
		"https://a/ onced://c-1/node/n1":             "onced://c-1/node/n1",
		"":                                           "",
		"https://c-1/node/n1":                        "",
		"onced://c-1":                                "",
		"onced://c-1/admin/n1":                       "",
		"onced://c-1/node/":                          "",
		"onced://c-1/node/n1/x":                      "",
		"onced://c-1//node/n1":                       "",
		"onced://c-1/node/n1?x":                      "",
		"onced://c-1/node/n%31":                      "",
		"onced://u@c-1/node/n1":                      "",
		"onced://c-1/node/n1 onced://c-1/node/n2":    "",
		"onced://c-1/node/n1 onced://c-1/admin/root": "",
	} {
		c := &x509.Certificate{}
		for _, s := range strings.Fields(uris) {
			u, err := url.Parse(s)
			if err != nil {
				t.Fatal(err)
			}
			c.URIs = append(c.URIs, u)
		}

		n, ok := NameIn(c)
		if ok != (want != "") || ok && n.String() != want {
			t.Errorf("NameIn with the URIs %q = %v, %v; want %q", uris, n, ok, want)
		}
	}
}
