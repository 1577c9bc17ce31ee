package gatewayserver

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"net/netip"
	"net/textproto"
	"net/url"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/textfile"
	"github.com/onced/onced/internal/webhook"
)

// HeaderFile is the name of a file with headers, one per line.
type HeaderFile string

// Header reads the file.
func (f HeaderFile) Header() (http.Header, error) {
	text, err := textfile.Read(string(f))
	if err != nil {
		return nil, err
	}
	h, err := textproto.NewReader(bufio.NewReader(bytes.NewReader(append(bytes.TrimSpace(text), "\r\n\r\n"...)))).ReadMIMEHeader()
	if err != nil || len(h) == 0 {
		return nil, fmt.Errorf("%s has no headers such as Authorization: Bearer TOKEN, one per line", string(f))
	}
	return http.Header(h), nil
}

type urlText struct{ url.URL }

// UnmarshalText reads the base URL of an upstream.
func (u *urlText) UnmarshalText(b []byte) error {
	parsed, err := url.Parse(string(b))
	if err != nil || parsed.Scheme != "http" && parsed.Scheme != "https" || parsed.Host == "" {
		return fmt.Errorf("%q is not a base URL such as http://127.0.0.1:8080", b)
	}
	u.URL = *parsed
	return nil
}

func toURLs(texts []urlText) (all []*url.URL) {
	for _, u := range texts {
		all = append(all, &u.URL)
	}
	return all
}

type networkText netip.Prefix

// UnmarshalText reads an address, or a network such as 10.0.0.0/8.
func (n *networkText) UnmarshalText(b []byte) error {
	p, err := netip.ParsePrefix(string(b))
	if err != nil {
		var a netip.Addr
		if a, err = netip.ParseAddr(string(b)); err == nil {
			p = netip.PrefixFrom(a, a.BitLen())
		}
	}
	if err != nil {
		return fmt.Errorf("%q is neither an address nor a network such as 10.0.0.0/8", b)
	}
	*n = networkText(p.Masked())
	return nil
}

func toIPPrefixes(texts []networkText) (all []netip.Prefix) {
	for _, n := range texts {
		all = append(all, netip.Prefix(n))
	}
	return all
}

type durationText time.Duration

// UnmarshalText reads a duration above zero.
func (d *durationText) UnmarshalText(b []byte) error {
	v, err := idem.DurationOf(string(b))
	if err != nil || v <= 0 {
		return fmt.Errorf("%q is not a duration above zero, as in 30s or 500ms", b)
	}
	*d = durationText(v)
	return nil
}

type pauseText time.Duration

// UnmarshalText reads a duration that may be zero.
func (t *pauseText) UnmarshalText(b []byte) error {
	v, err := idem.DurationOf(string(b))
	if err != nil || v < 0 {
		return fmt.Errorf("%q is not a duration such as 5s, 500ms or 0s", b)
	}
	*t = pauseText(v)
	return nil
}

type presetText string

// UnmarshalText reads the name of a preset.
func (p *presetText) UnmarshalText(b []byte) error {
	if s := string(b); s != "" && s != "trading-webhook" && webhook.Find(s) == nil {
		return fmt.Errorf("%q is not a preset: use %s, webhook or trading-webhook", b, webhook.Presets())
	}
	*p = presetText(b)
	return nil
}

type recordText bool

// UnmarshalText reads "whole" or "status".
func (r *recordText) UnmarshalText(b []byte) error {
	switch string(b) {
	case "whole", "status":
		*r = string(b) == "status"
		return nil
	}
	return fmt.Errorf("%q: use whole, or status to keep no bodies", b)
}
