package webhook

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// signedDelivery was signed by a sender's library; see testdata/sign.sh.
type signedDelivery struct {
	By, Preset, Secret, Body string
	At                       int64
	Headers                  map[string]string
}

func loadSignedDeliveries(t testing.TB) (all []signedDelivery) {
	text, err := os.ReadFile("testdata/deliveries.json")
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// isValidWithHeaderReplaced verifies d with one header replaced, and its secret between two others.
func (d signedDelivery) isValidWithHeaderReplaced(t testing.TB, header, value string) bool {
	v, err := NewVerifier(d.Preset, []string{"b2xk", d.Secret, "bmV3"})
	if err != nil {
		t.Fatal(err)
	}
	h := http.Header{}
	for name, value := range d.Headers {
		h.Set(name, value)
	}
	h.Set(header, value)
	return v.Verify(h, []byte(d.Body), time.Unix(d.At, 0)) == nil
}

func TestVerify_AcceptsOnlyIntactSignedDeliveries(t *testing.T) {
	seen := map[string]bool{}
	for _, d := range loadSignedDeliveries(t) {
		seen[d.Preset] = true
		timeless := d.Preset == "github-webhook" || d.Preset == "shopify-webhook"
		for late, want := range map[int64]bool{0: true, 300: true, -300: true, 301: timeless, -301: timeless} {
			moved := d
			if moved.At += late; moved.isValidWithHeaderReplaced(t, "", "") != want {
				t.Errorf("a delivery signed by %s, after %d s: accepted = %v, want %v", d.By, late, !want, want)
			}
		}

		body, secret := d, d
		body.Body, secret.Secret = d.Body+" ", "b3RoZXI="
		if body.isValidWithHeaderReplaced(t, "", "") || secret.isValidWithHeaderReplaced(t, "", "") {
			t.Errorf("%s: another body or secret is accepted", d.By)
		}

		for name, v := range d.Headers {
			for _, bad := range []string{"", v[:len(v)-4], v + "x", strings.Replace(v, "1790000000", "1790000001", 1), strings.Replace(v, "v1=", "v0=", 1)} {
				if bad != v && d.isValidWithHeaderReplaced(t, name, bad) {
					t.Errorf("a delivery signed by %s is accepted with the damaged header %s: %q", d.By, name, bad)
				}
			}
			list := map[string]string{"Stripe-Signature": "v1=00,v1=?, " + v + ",v0=11", "webhook-signature": "v1a,AAAA v1,AAAA " + v + " v1,?"}[name]
			if list != "" && !d.isValidWithHeaderReplaced(t, name, list) {
				t.Errorf("the list of signatures %q is refused although one of them is valid", list)
			}
		}
	}

	if len(seen) != len(senders) {
		t.Errorf("only the route presets %v have signed deliveries, want all %d", seen, len(senders))
	}
}

func TestNewVerifier_RejectsUnknownPresetsAndBadSecrets(t *testing.T) {
	for _, c := range [][]string{
		{"paypal", "hush"},
		{"stripe-webhook"},
		{"github-webhook", "hush", ""},
		{"standard-webhook", "whsec_"},
		{"standard-webhook", "hush!"},
	} {
		if _, err := NewVerifier(c[0], c[1:]); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("NewVerifier(%q): error = %v, want one that does not quote the secret", c, err)
		}
	}
}

// No header makes a body acceptable that was never signed.
func FuzzVerify(f *testing.F) {
	all := loadSignedDeliveries(f)
	for i, d := range all {
		for name, v := range d.Headers {
			f.Add(uint8(i), name, v)
		}
	}
	f.Fuzz(func(t *testing.T, i uint8, name, value string) {
		d := all[int(i)%len(all)]
		if d.Body += "x"; d.isValidWithHeaderReplaced(t, name, value) {
			t.Errorf("a delivery signed by %s is accepted with a changed body", d.By)
		}
	})
}
