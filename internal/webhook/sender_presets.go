// Package webhook knows how the senders of webhooks name and sign their deliveries.
package webhook

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Sender is one way to name and sign deliveries. All sign the raw body with HMAC-SHA256.
type Sender struct {
	Preset  string
	IDs     []string      // where the id is, as sources of a gateway's key
	Memory  time.Duration // how long ids must be kept
	MaxBody int64         // size of the largest delivery; 0: not known
	// AppHeader or AppPointer says where a delivery names its app, if several apps get an event with one id.
	AppHeader, AppPointer string
	// Handshakes means that the endpoint also gets requests that are no events, and have no id.
	Handshakes bool
	// Unverified means that the sender is not known, and only the service checks its signatures.
	Unverified bool

	header        string // of the signature, for messages
	timed         bool   // the time of sending is signed
	encodedSecret bool
	decode        func(signature string) ([]byte, error)
	readHeaders   func(http.Header) parsedSignatureHeaders
}

// parsedSignatureHeaders is what the headers of a delivery say about its signature.
type parsedSignatureHeaders struct {
	signatures []string
	sentAt     string // Unix seconds
	prefix     string // what is signed before the body
}

const day = 24 * time.Hour

const githubAppHeader = "X-Github-Hook-Id"

var senders = []*Sender{
	{
		Preset: "stripe-webhook", IDs: []string{"body:/id"}, Memory: 31 * day,
		header: "Stripe-Signature", timed: true, decode: hex.DecodeString,
		readHeaders: func(h http.Header) parsedSignatureHeaders {
			items := strings.Split(h.Get("Stripe-Signature"), ",")
			at := cmp.Or(valuesWithPrefix("t=", items)...)
			return parsedSignatureHeaders{valuesWithPrefix("v1=", items), at, at + "."}
		},
	},
	{
		Preset: "github-webhook", IDs: []string{"header:X-Github-Delivery"}, Memory: 8 * day, MaxBody: 25 << 20,
		AppHeader: githubAppHeader,
		header:    "X-Hub-Signature-256", decode: hex.DecodeString,
		readHeaders: func(h http.Header) parsedSignatureHeaders {
			return parsedSignatureHeaders{signatures: valuesWithPrefix("sha256=", h.Values("X-Hub-Signature-256"))}
		},
	},
	{
		Preset: "shopify-webhook", IDs: []string{"header:X-Shopify-Webhook-Id", "header:Shopify-Webhook-Id"}, Memory: 8 * day,
		header: "X-Shopify-Hmac-Sha256", decode: base64.StdEncoding.DecodeString,
		readHeaders: func(h http.Header) parsedSignatureHeaders {
			return parsedSignatureHeaders{
				signatures: strings.Fields(cmp.Or(h.Get("Shopify-Hmac-Sha256"), h.Get("X-Shopify-Hmac-Sha256"))),
			}
		},
	},
	{
		Preset: "slack-webhook", IDs: []string{"body:/event_id"}, Memory: 8 * day, Handshakes: true,
		AppPointer: "/api_app_id",
		header:     "X-Slack-Signature", timed: true, decode: hex.DecodeString,
		readHeaders: func(h http.Header) parsedSignatureHeaders {
			at := h.Get("X-Slack-Request-Timestamp")
			return parsedSignatureHeaders{valuesWithPrefix("v0=", h.Values("X-Slack-Signature")), at, "v0:" + at + ":"}
		},
	},
	{
		Preset: "standard-webhook", IDs: []string{"header:Webhook-Id", "header:Svix-Id"}, Memory: 8 * day,
		header: "Webhook-Signature", timed: true, encodedSecret: true, decode: base64.StdEncoding.DecodeString,
		readHeaders: func(h http.Header) parsedSignatureHeaders {
			get := func(name string) string { return cmp.Or(h.Get("Webhook-"+name), h.Get("Svix-"+name)) }
			at := get("Timestamp")
			return parsedSignatureHeaders{
				valuesWithPrefix("v1,", strings.Fields(get("Signature"))), at, get("Id") + "." + at + ".",
			}
		},
	},
}

// AnySender is the preset for a sender that has none of its own.
const AnySender = "webhook"

var anySender = &Sender{Preset: AnySender, Memory: 8 * day, Unverified: true, AppHeader: githubAppHeader}

// valuesWithPrefix returns the items that begin with tag, without it.
func valuesWithPrefix(tag string, items []string) (values []string) {
	for _, item := range items {
		if v, ok := strings.CutPrefix(strings.TrimSpace(item), tag); ok {
			values = append(values, v)
		}
	}
	return values
}

// Find returns the sender of a preset, or nil.
func Find(preset string) *Sender {
	if preset == AnySender {
		return anySender
	}
	for _, s := range senders {
		if s.Preset == preset {
			return s
		}
	}
	return nil
}

// Presets lists the presets that check signatures, for messages.
func Presets() string {
	var names []string
	for _, s := range senders {
		names = append(names, s.Preset)
	}
	return strings.Join(names, ", ")
}

// ChecksCertificate reports whether a request is Slack's ssl_check, which need not be
// signed and only wants a 200.
func (s *Sender) ChecksCertificate(h http.Header, body []byte) bool {
	if !s.Handshakes || !strings.HasPrefix(h.Get("Content-Type"), "application/x-www-form-urlencoded") {
		return false
	}
	form, err := url.ParseQuery(string(body))
	return err == nil && form.Get("ssl_check") == "1"
}
