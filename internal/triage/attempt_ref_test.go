package triage

import (
	"errors"
	"strings"
	"testing"
)

// Operators keep exports, so this text must be readable in every later version.
const storedRef = "ref/payments/order-0001/1700000000000001/2/de6dae0e"

func TestParseRefRejectsEveryAlteredRef(t *testing.T) {
	want := Ref{Namespace: "payments", Key: "order-0001", Token: "1700000000000001", Version: 2}
	if got, err := ParseRef(storedRef); err != nil || got != want {
		t.Fatalf("ParseRef of the stored ref = %+v, %v; want %+v", got, err, want)
	}
	want.Leased = true
	changed := []string{strings.Replace(want.String(), "leased/", "ref/", 1), Ref{Namespace: "a", Key: "order-0001", Token: "1"}.String()}
	for i := range storedRef {
		changed = append(changed, storedRef[:i], storedRef[:i]+"X"+storedRef[i+1:], storedRef[:i]+"0"+storedRef[i:])
	}
	for _, text := range changed {
		if got, err := ParseRef(text); err == nil {
			t.Errorf("ParseRef of the damaged ref %q = %+v, want an error", text, got)
		}
	}
	if _, err := ParseRef("order-0001"); !errors.Is(err, ErrNoRef) {
		t.Errorf("ParseRef of a plain key: error = %v, want ErrNoRef", err)
	}
}

func FuzzParseRef(f *testing.F) {
	f.Add(storedRef)
	f.Fuzz(func(t *testing.T, text string) {
		if ref, err := ParseRef(text); err == nil && (ref.String() != text || ref.Version == 0) {
			t.Errorf("ParseRef(%q) = %+v, want a ref with a version that prints as the same text", text, ref)
		}
	})
}
