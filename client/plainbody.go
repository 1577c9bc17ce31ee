package client

import (
	"strconv"

	"github.com/onced/onced/idem"
)

// plainWriter writes the usual reserve and commit without reflection, with the same bytes
// as the JSON library (TestPlainBody).
type plainWriter struct {
	b   []byte
	bad bool
}

// plainBody returns nil if v is not one of the usual bodies.
func plainBody(v any) []byte {
	var p plainWriter
	switch w := v.(type) {
	case *idem.ReserveRequest:
		p.reserve(w)
	case *idem.SettleRequest:
		p.settle(w)
	}
	if p.b == nil || p.bad {
		return nil
	}
	return append(p.b, '}')
}

func (p *plainWriter) reserve(w *idem.ReserveRequest) {
	if w.Key == nil || *w.Key == "" || w.IdempotencyKey != nil || w.Fingerprint != nil || w.Request != nil || len(w.FormerKeys) > 0 {
		return
	}
	p.b = make([]byte, 0, 256+len(*w.Key)+len(w.Holder)+len(w.CredentialHash)+len(w.CorrelationID))
	p.text(`{"key":"`, *w.Key)
	p.text(`,"operation":"`, w.Operation)
	p.text(`,"requestHash":"`, w.RequestHash)
	p.text(`,"attemptId":"`, w.AttemptID)
	p.text(`,"ttl":"`, w.TTL)
	p.text(`,"lease":"`, w.Lease)
	p.text(`,"wait":"`, w.Wait)
	p.text(`,"holder":"`, w.Holder)
	p.text(`,"credentialHash":"`, w.CredentialHash)
	p.text(`,"correlationId":"`, w.CorrelationID)
	p.number(`,"callerEpoch":`, int64(w.CallerEpoch))
	p.number(`,"keyBornMs":`, w.KeyBornMs)
	p.text(`,"probe":"`, w.Probe)
	p.text(`,"redriveFor":"`, w.RedriveFor)
	p.text(`,"sentKey":"`, w.SentKey)
}

func (p *plainWriter) settle(w *idem.SettleRequest) {
	if w.Key == nil || *w.Key == "" || w.IdempotencyKey != nil || w.Token == nil || w.ExpectedVersion != nil ||
		w.ResponseOmitted || w.Unbound || w.Sure || w.AllAttempts || !idem.PlainCompact(w.Response) {
		return
	}
	p.b = make([]byte, 0, 80+len(*w.Key)+len(w.Response))
	p.text(`{"key":"`, *w.Key)
	p.text(`,"token":"`, *w.Token)
	p.b = append(append(p.b, `,"response":`...), w.Response...)
	p.text(`,"errorCode":"`, w.ErrorCode)
	p.text(`,"lease":"`, w.Lease)
	p.text(`,"ttl":"`, w.TTL)
	p.text(`,"reason":"`, w.Reason)
	p.text(`,"verdict":"`, w.Verdict)
	p.text(`,"actor":"`, w.Actor)
	p.text(`,"correlationId":"`, w.CorrelationID)
}

func (p *plainWriter) text(name, s string) {
	if s != "" {
		p.bad = p.bad || unescaped(s) < len(s)
		p.b = append(append(append(p.b, name...), s...), '"')
	}
}

func (p *plainWriter) number(name string, n int64) {
	if n != 0 {
		p.b = strconv.AppendInt(append(p.b, name...), n, 10)
	}
}
