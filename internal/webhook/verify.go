package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// toleranceSeconds is how many seconds a signed time may be from now, in either direction.
const toleranceSeconds = 300

// Verifier checks the deliveries to one endpoint.
type Verifier struct {
	*Sender
	keys [][]byte
}

// NewVerifier returns a Verifier that accepts signatures by any of the secrets. Its errors
// never show one.
func NewVerifier(preset string, secrets []string) (*Verifier, error) {
	v := &Verifier{Sender: Find(preset)}
	if v.Sender == nil {
		return nil, fmt.Errorf("%q is not a preset: use one of %s or %s", preset, Presets(), AnySender)
	}
	if v.Unverified && len(secrets) > 0 {
		return nil, fmt.Errorf("the preset %s checks no signature, so it takes no secret: the service must check it", preset)
	}
	if len(secrets) == 0 && !v.Unverified {
		return nil, fmt.Errorf("%s needs the endpoint's signing secret", preset)
	}

	for i, secret := range secrets {
		key := []byte(secret)
		if v.encodedSecret {
			var err error
			encoded := strings.TrimRight(strings.TrimPrefix(secret, "whsec_"), "=")
			if key, err = base64.RawStdEncoding.DecodeString(encoded); err != nil {
				return nil, fmt.Errorf("%s: secret %d is not base64, with or without whsec_ before it", preset, i+1)
			}
		}
		if len(key) == 0 {
			return nil, fmt.Errorf("%s: secret %d is empty", preset, i+1)
		}
		v.keys = append(v.keys, key)
	}
	return v, nil
}

// Verify returns why a delivery cannot be believed, or nil. The error quotes nothing of it.
func (v *Verifier) Verify(h http.Header, body []byte, now time.Time) error {
	if v.Unverified {
		return nil
	}
	p := v.readHeaders(h)
	if len(p.signatures) == 0 {
		return fmt.Errorf("there is no signature in the header %s", v.header)
	}
	if !v.hasValidSignature(p, body) {
		return errors.New("the signature matches no secret of this endpoint, or the body was changed on its way")
	}
	at, err := strconv.ParseInt(p.sentAt, 10, 64)
	if v.timed && (err != nil || at < now.Unix()-toleranceSeconds || at > now.Unix()+toleranceSeconds) {
		return errors.New("the signed time is not within 5 minutes of the receiver's clock")
	}
	return nil
}

func (v *Verifier) hasValidSignature(p parsedSignatureHeaders, body []byte) bool {
	for _, key := range v.keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(p.prefix))
		mac.Write(body)
		want := mac.Sum(nil)
		for _, s := range p.signatures {
			if got, err := v.decode(s); err == nil && hmac.Equal(got, want) {
				return true
			}
		}
	}
	return false
}
