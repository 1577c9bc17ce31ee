package encryption

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/onced/onced/internal/textfile"
)

// The limits of a key file. Nodes tell each other the ids of all their keys.
const (
	maxFileBytes = 256 << 10
	maxKeys      = 256
)

// ReadFile returns the keys in a file.
func ReadFile(name string) ([]Key, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() { // a pipe could be read only once
		return nil, fmt.Errorf("%s is not a regular file", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	keys, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return keys, nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Parse returns the keys in the text of a key file, in order and each once. A line has at
// most one key, in base64 or hexadecimal digits. A comment runs from # to the end of its line.
func Parse(text []byte) ([]Key, error) {
	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("the file has more than %d KiB, so it is no key file", maxFileBytes>>10)
	}

	text, err := textfile.Decode(text)
	if err != nil {
		return nil, err
	}

	var keys []Key
	for i, line := range strings.Split(lineEnds.Replace(string(text)), "\n") {
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimFunc(line, isBlankRune)
		if line == "" {
			continue
		}

		key, ok := parseBase64OrHexKey(line)
		switch {
		case !ok:
			return nil, fmt.Errorf("line %d is not a key: it has %d characters, "+
				"and a key has 44 of base64 or 64 hexadecimal digits, alone on its line", i+1, len([]rune(line)))
		case slices.ContainsFunc(keys, func(k Key) bool { return k.id == key.id }):
		case len(keys) == maxKeys:
			return nil, fmt.Errorf("line %d: the file has more than %d keys: remove those that are no longer needed",
				i+1, maxKeys)
		default:
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// isBlankRune includes the byte order mark, which each of several concatenated files may bring, and
// the end-of-file mark of DOS.
func isBlankRune(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\x1a' }

// parseBase64OrHexKey demands the padding of base64. Without it, a hexadecimal key that was cut to 43
// digits would pass as another key.
func parseBase64OrHexKey(text string) (Key, bool) {
	for _, decode := range []func(string) ([]byte, error){
		base64.StdEncoding.Strict().DecodeString, base64.URLEncoding.Strict().DecodeString, hex.DecodeString,
	} {
		secret, err := decode(text)
		if err == nil && len(secret) == keySize {
			return newKeyFromSecret([keySize]byte(secret)), true
		}
	}
	return Key{}, false
}
