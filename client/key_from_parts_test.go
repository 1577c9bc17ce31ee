package client_test

import (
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
