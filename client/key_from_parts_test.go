package client_test

import (
	"errors"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

func TestKeyOfJoinsPartsAndRejectsInvalidOnes(t *testing.T) {
	t.Parallel()
	for parts, want := range map[[2]string]string{
		{"order", "0001"}:        "order:0001",
		{"trade", "0001"}:        "trade:0001",
		{"a", "7"}:               idem.StoredKey("a:7", ""),
		{"to", "é@shop.example"}: idem.StoredKey("to:é@shop.example", ""),
		{"message", ""}:          "", {"message", "a\n"}: "", {"message", "\xff"}: "",
	} {
		if got, err := client.KeyOf(parts[:]...); got != want || (err != nil) != (want == "") {
			t.Errorf("KeyOf(%q) = %q, %v; want %q, with an error only if that is empty", parts, got, err, want)
		}
	}
}

func TestKeyOfRefusesOnlyTextsThatHaveLostTheirID(t *testing.T) {
	t.Parallel()
	for _, id := range []string{
		"<nil>", "7:<nil>", "<no value>", "<invalid reflect.Value>", "%!s(<nil>)", "order-%!d(MISSING)", "%!s(*string=<nil>)",
		"%!s(*string=0xc000012345)", "%!v(PANIC=String method: broke)",
	} {
		if _, err := client.KeyOf("pay", id); !errors.Is(err, client.ErrKeyMissing) {
			t.Errorf("KeyOf with the id %s: error %v, want ErrKeyMissing", id, err)
		}
	}
	for _, id := range []string{"nil", "undefined", "0xc000012345", "<7@shop.example>", "error <nil> again", "50%!", "%!s(int=7001)"} {
		if _, err := client.KeyOf("pay", id); err != nil {
			t.Errorf("KeyOf with the id %s: %v", id, err)
		}
	}
}
