package encryption

import "testing"

// It was computed with Python's hmac. It is a stored format, and must never change.
const knownDigest = "hmac-" + knownID + "-YICaG8JNIQ1dIQQCMSf4Xg"

func newKeyringWithKnownKey() (Key, *Keyring) {
	key, _ := parseBase64OrHexKey(knownKey)
	ring := &Keyring{}
	ring.loaded.Store(&loadedKeys{keys: map[ID]Key{key.id: key}})
	return key, ring
}

func TestKeyedDigestMatchesItsKnownValue(t *testing.T) {
	key, ring := newKeyringWithKnownKey()
	if got := key.Digest("shop", "order-0001", "digest"); got != knownDigest || !ring.SameDigest(got, "shop", "order-0001", "digest") {
		t.Errorf("Digest = %s, want %s, and that SameDigest accepts it", got, knownDigest)
	}
	for _, other := range [][3]string{
		{"mail", "order-0001", "digest"},
		{"shop", "order-0002", "digest"},
		{"shop", "order-0001", "other"},
		{"shopo", "rder-0001", "digest"},
	} {
		if ring.SameDigest(knownDigest, other[0], other[1], other[2]) {
			t.Errorf("SameDigest accepts the known digest for the other input %q", other)
		}
	}
	if (*Keyring)(nil).SameDigest(knownDigest, "shop", "order-0001", "digest") {
		t.Error("SameDigest accepts a keyed digest without having the key")
	}
}

func FuzzSameDigest(f *testing.F) {
	for _, seed := range []string{knownDigest, knownDigest[:30], "digest", "", "hmac-", "hmac-" + knownID, "hmac-0000000000000000-"} {
		f.Add(seed)
	}
	_, ring := newKeyringWithKnownKey()
	f.Fuzz(func(t *testing.T, stored string) {
		if same := ring.SameDigest(stored, "shop", "order-0001", "digest"); same != (stored == knownDigest || stored == "digest") {
			t.Errorf("SameDigest of the stored text %q = %t, want %t", stored, same, !same)
		}
	})
}
