package client

import (
	"strconv"

	"github.com/onced/onced/idem"
)

// fastJSONWriter writes the usual reserve and commit without reflection, with the same bytes
// as the JSON library (TestFastEncodeBodyMatchesTheJSONLibrary).
type fastJSONWriter struct {
	b   []byte
	bad bool
}

// fastEncodeBody returns nil if v is not one of the usual bodies.
func fastEncodeBody(v any) []byte {
	var p fastJSONWriter
	switch w := v.(type) {
	case *idem.ReserveRequest:
		p.writeReserve(w)
	case *idem.SettleRequest:
		p.writeSettle(w)
	}
	if p.b == nil || p.bad {
		return nil
	}
	return append(p.b, '}')
}

func (jw *fastJSONWriter) writeReserve(w *idem.ReserveRequest) {
	if w.Key == nil || *w.Key == "" ||
		w.IdempotencyKey != nil || w.Fingerprint != nil || w.Request != nil {
		return
	}
	jw.b = make([]byte, 0, 176+len(*w.Key)+len(w.FormerKeys)*(len(*w.Key)+17)+len(w.Operation)+len(w.Holder)+len(w.CredentialHash)+len(w.CorrelationID))
	jw.writeStringField(`{"key":"`, *w.Key)
	jw.writeStringField(`,"operation":"`, w.Operation)
	jw.writeStringField(`,"requestHash":"`, w.RequestHash)
	jw.writeStringField(`,"attemptId":"`, w.AttemptID)
	jw.writeStringField(`,"ttl":"`, w.TTL)
	jw.writeStringField(`,"lease":"`, w.Lease)
	jw.writeStringField(`,"wait":"`, w.Wait)
	jw.writeStringField(`,"holder":"`, w.Holder)
	jw.writeStringField(`,"credentialHash":"`, w.CredentialHash)
	jw.writeStringField(`,"correlationId":"`, w.CorrelationID)
	jw.writeNumberField(`,"callerEpoch":`, int64(w.CallerEpoch))
	jw.writeStringListField(`,"formerKeys":[`, w.FormerKeys)
	jw.writeNumberField(`,"keyBornMs":`, w.KeyBornMs)
	jw.writeStringField(`,"probe":"`, w.Probe)
	jw.writeStringField(`,"redriveFor":"`, w.RedriveFor)
	jw.writeStringField(`,"sentKey":"`, w.SentKey)
}

func (jw *fastJSONWriter) writeSettle(w *idem.SettleRequest) {
	if w.Key == nil || *w.Key == "" || w.IdempotencyKey != nil || w.Token == nil || w.ExpectedVersion != nil ||
		w.ResponseOmitted || w.Unbound || w.Sure || w.AllAttempts || !idem.PlainCompact(w.Response) {
		return
	}
	jw.b = make([]byte, 0, 80+len(*w.Key)+len(w.Response))
	jw.writeStringField(`{"key":"`, *w.Key)
	jw.writeStringField(`,"token":"`, *w.Token)
	jw.b = append(append(jw.b, `,"response":`...), w.Response...)
	jw.writeStringField(`,"errorCode":"`, w.ErrorCode)
	jw.writeStringField(`,"lease":"`, w.Lease)
	jw.writeStringField(`,"ttl":"`, w.TTL)
	jw.writeStringField(`,"reason":"`, w.Reason)
	jw.writeStringField(`,"verdict":"`, w.Verdict)
	jw.writeStringField(`,"actor":"`, w.Actor)
	jw.writeStringField(`,"correlationId":"`, w.CorrelationID)
}

func (jw *fastJSONWriter) writeStringField(name, s string) {
	if s != "" {
		jw.bad = jw.bad || unescapedPrefixLength(s) < len(s)
		jw.b = append(append(append(jw.b, name...), s...), '"')
	}
}

func (jw *fastJSONWriter) writeStringListField(name string, list []string) {
	if len(list) == 0 {
		return
	}
	jw.b = append(jw.b, name...)
	for _, s := range list {
		jw.bad = jw.bad || unescapedPrefixLength(s) < len(s)
		jw.b = append(append(append(jw.b, '"'), s...), '"', ',')
	}
	jw.b[len(jw.b)-1] = ']'
}

func (jw *fastJSONWriter) writeNumberField(name string, n int64) {
	if n != 0 {
		jw.b = strconv.AppendInt(append(jw.b, name...), n, 10)
	}
}
