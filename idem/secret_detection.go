package idem

import "bytes"

// secretNames are the names in docs/reference/semantics.md, section 8, in lower case and without
// "_" and "-".
var secretNames = map[string]bool{
	"password":      true,
	"passwd":        true,
	"secret":        true,
	"clientsecret":  true,
	"apikey":        true,
	"accesstoken":   true,
	"refreshtoken":  true,
	"privatekey":    true,
	"authorization": true,
	"cookie":        true,
	"mnemonic":      true,
	"seed":          true,
}

// longestSecretName is the length of "authorization".
const longestSecretName = 13

// isSecretFieldName reports whether a member name is one of the secret names. It ignores the
// case of ASCII letters, and "_" and "-".
func isSecretFieldName(name []byte) bool {
	var folded [longestSecretName]byte
	n := 0
	for _, c := range name {
		if c == '_' || c == '-' {
			continue
		}
		if n == longestSecretName {
			return false
		}
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		folded[n] = c
		n++
	}
	return secretNames[string(folded[:n])]
}

var (
	base32Bytes = newByteSet("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")
	awsBytes    = newByteSet("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789")
	wordBytes   = newByteSet("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789")
	base64Bytes = newByteSet("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")
	labelBytes  = newByteSet("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 ")
)

// containsSecretPattern reports whether text is or contains one of the following. Except for the
// first, no letter or digit may come directly before it:
//
//	PEM private key      -----BEGIN ... PRIVATE KEY-----
//	JWT                  eyJ... . ... . ... (base64url, the last may be empty)
//	AWS access key id    AKIA and 16 of A-Z 0-9, then no letter or digit
//	GitHub token         gh, a lower-case letter, _ and at least 16 letters or digits
//	Stripe secret key    sk_live_ or sk_test_ and at least one letter or digit
//	Stellar secret seed  S and 55 of base32 (A-Z 2-7), then no letter or digit
//
// The lengths and the checks of neighbouring characters protect ordinary text: a sentence
// that begins with S, an address that begins with G, a longer base32 blob.
func containsSecretPattern(text []byte) bool {
	for i := 0; i < len(text); i++ {
		var found bool
		switch rest := text[i:]; rest[0] {
		case '-':
			found = startsWithPEMPrivateKey(rest)
		case 'e':
			found = isWordStart(text, i) && startsWithJWT(rest)
		case 'A':
			found = isWordStart(text, i) && bytes.HasPrefix(rest, []byte("AKIA")) &&
				countLeadingBytesInSet(rest[4:], &awsBytes) == 16 && isWordEnd(rest, 20)
		case 'g':
			found = isWordStart(text, i) && startsWithGitHubToken(rest)
		case 's':
			found = isWordStart(text, i) && startsWithStripeKey(rest)
		case 'S':
			found = isWordStart(text, i) && countLeadingBytesInSet(rest, &base32Bytes) == 56 && isWordEnd(rest, 56)
		}
		if found {
			return true
		}
	}
	return false
}

func isWordStart(text []byte, i int) bool { return i == 0 || !wordBytes[text[i-1]] }

func isWordEnd(text []byte, i int) bool { return i >= len(text) || !wordBytes[text[i]] }

// countLeadingBytesInSet returns how many bytes at the start of text are in set.
func countLeadingBytesInSet(text []byte, set *[256]bool) int {
	for i, c := range text {
		if !set[c] {
			return i
		}
	}
	return len(text)
}

func startsWithPEMPrivateKey(rest []byte) bool {
	label, ok := bytes.CutPrefix(rest, []byte("-----BEGIN "))
	if !ok {
		return false
	}
	n := countLeadingBytesInSet(label, &labelBytes)
	label, tail := label[:n], label[n:]
	label = bytes.TrimSuffix(label, []byte(" BLOCK")) // in the format of PGP
	return bytes.HasSuffix(label, []byte("PRIVATE KEY")) && bytes.HasPrefix(tail, []byte("-----"))
}

func startsWithJWT(rest []byte) bool {
	if !bytes.HasPrefix(rest, []byte("eyJ")) {
		return false
	}
	n := countLeadingBytesInSet(rest, &base64Bytes)
	if n >= len(rest) || rest[n] != '.' {
		return false
	}
	rest = rest[n+1:]
	n = countLeadingBytesInSet(rest, &base64Bytes)
	return n > 0 && n < len(rest) && rest[n] == '.'
}

func startsWithGitHubToken(rest []byte) bool {
	return len(rest) > 4 && rest[1] == 'h' && rest[2] >= 'a' && rest[2] <= 'z' && rest[3] == '_' &&
		countLeadingBytesInSet(rest[4:], &wordBytes) >= 16
}

func startsWithStripeKey(rest []byte) bool {
	return len(rest) > 8 && (string(rest[:8]) == "sk_live_" || string(rest[:8]) == "sk_test_") && wordBytes[rest[8]]
}
