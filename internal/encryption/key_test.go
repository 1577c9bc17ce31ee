package encryption

import (
	"fmt"
	"strings"
	"testing"
)

func TestAKeyIsNeverPrinted(t *testing.T) {
	key, _ := parseBase64OrHexKey(knownKey)
	if got := fmt.Sprintf("%v %+v %#v %x %s", key, key, key, key, key); got != strings.TrimSpace(strings.Repeat(knownID+" ", 5)) {
		t.Errorf("a key is formatted as %q, want only its id with every verb", got)
	}
	if _, err := ParseID(knownHex); err == nil || strings.Contains(err.Error(), knownHex[:8]) {
		t.Errorf("ParseID of a key in place of its id: error = %v, want one that does not quote the key", err)
	}
}
