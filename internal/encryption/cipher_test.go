package encryption

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"testing"
)

// The bytes 0 to 31.
const (
	knownKey = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	knownHex = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"
	knownID  = "96a3e8e28f7fdc6b"
)

var (
	sampleBinding = Binding{Namespace: "shop", Key: "order-0001", Token: 7, OutcomeDigest: "digest"}
	sampleContent = Content{Response: []byte(`{"card":"4242"}`), Redacted: []string{"/password"}}
)

// The id and the ciphertext were computed with Python's hmac and cryptography. They are a
// stored format, and must never change.
func TestKnownCiphertextStillDecrypts(t *testing.T) {
	key, _ := parseBase64OrHexKey(knownKey)
	stored, _ := hex.DecodeString("016465666768696a6b6c6d6e6f707172737475767778797a7b7c7d7e7f80818283" +
		"f5f8d04344bdc9ff2e9b48697dae56ec3f59fe8e1bb3878c3f9fd0c5cdf6082d1501ff0ba33d5aadca56")
	got, err := key.Decrypt(sampleBinding, stored)
	if key.ID().String() != knownID || err != nil || !reflect.DeepEqual(got, sampleContent) {
		t.Errorf("key %s decrypts the known ciphertext to %q, %v; want key %s and %q",
			key.ID(), got, err, knownID, sampleContent)
	}
}

func TestEncryptingTwiceGivesDifferentCiphertexts(t *testing.T) {
	key := NewKey()
	a, b := key.Encrypt(sampleBinding, sampleContent), key.Encrypt(sampleBinding, sampleContent)
	if bytes.Equal(a[headerSize:headerSize+16], b[headerSize:headerSize+16]) {
		t.Error("the same response is encrypted alike twice")
	}
}

func TestDecryptRejectsAChangedOrMovedCiphertext(t *testing.T) {
	key := NewKey()
	stored := key.Encrypt(sampleBinding, sampleContent)
	assertRefused := func(what string, k Key, b Binding, ciphertext []byte) {
		t.Helper()
		if got, err := k.Decrypt(b, ciphertext); !errors.Is(err, ErrDamaged) || got.Response != nil {
			t.Errorf("Decrypt after a change (%s) = %q, %v; want ErrDamaged and no response", what, got, err)
		}
	}

	for i := range stored {
		for bit := range 8 {
			changed := bytes.Clone(stored)
			changed[i] ^= 1 << bit
			assertRefused(fmt.Sprintf("bit %d of byte %d", bit, i), key, sampleBinding, changed)
		}
		assertRefused(fmt.Sprint("cut at ", i), key, sampleBinding, stored[:i])
	}
	assertRefused("longer", key, sampleBinding, append(bytes.Clone(stored), 0))
	assertRefused("another key", NewKey(), sampleBinding, stored)

	for what, move := range map[string]func(*Binding){
		"namespace": func(b *Binding) { b.Namespace = "shoq" },
		"key":       func(b *Binding) { b.Key = "order-0002" },
		"border":    func(b *Binding) { b.Namespace, b.Key = "shopo", "rder-0001" },
		"verdict":   func(b *Binding) { b.Failed = true },
		"token":     func(b *Binding) { b.Token++ },
		"import":    func(b *Binding) { b.Imported = true },
		"digest":    func(b *Binding) { b.OutcomeDigest = "other" },
	} {
		moved := sampleBinding
		move(&moved)
		assertRefused(what, key, moved, stored)
	}

	if got, err := key.Decrypt(sampleBinding, stored); err != nil || !reflect.DeepEqual(got, sampleContent) {
		t.Errorf("Decrypt of the unchanged ciphertext = %q, %v; want %q", got, err, sampleContent)
	}
}

func FuzzCiphertext(f *testing.F) {
	f.Add([]byte(`{"a":1}`), "/a")
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0x0f, 1}, "")
	key, _ := parseBase64OrHexKey(knownKey)
	f.Fuzz(func(t *testing.T, data []byte, pointer string) {
		_, _ = parseDecryptedContent(data)
		if _, err := key.Decrypt(sampleBinding, data); err == nil {
			t.Errorf("Decrypt accepted the arbitrary bytes %x", data)
		}
		want := Content{Response: data, Redacted: []string{pointer, ""}}
		got, err := key.Decrypt(sampleBinding, key.Encrypt(sampleBinding, want))
		if err != nil || !bytes.Equal(got.Response, data) || !reflect.DeepEqual(got.Redacted, want.Redacted) {
			t.Errorf("Decrypt after Encrypt = %q, %v; want %q", got, err, want)
		}
	})
}

func BenchmarkEncryptAndDecrypt(b *testing.B) {
	key, content := NewKey(), Content{Response: make([]byte, 256)}
	for b.Loop() {
		if _, err := key.Decrypt(sampleBinding, key.Encrypt(sampleBinding, content)); err != nil {
			b.Fatal(err)
		}
	}
}
