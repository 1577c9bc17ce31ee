package apicall

import (
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/internal/textfile"
)

// tokenEvery is how often the token file is read while calls are made.
const tokenEvery = 5 * time.Second

// BadTokenFile is logged when the file of a token can no longer be used.
const BadTokenFile = "the token file cannot be used, so the previous API token stays in use"

// Token is the token that calls send. It is fixed, or comes from a file.
type Token struct {
	path string // "": the token is fixed

	mu   sync.Mutex // guards all below
	text string
	read time.Time
	bad  bool // the last read failed
}

// FixedToken returns the token text. "" means no token.
func FixedToken(text string) (*Token, error) { return &Token{text: text}, checkToken(text) }

// TokenFile returns the token that is in a file.
func TokenFile(path string) (*Token, error) {
	text, err := readToken(path)
	return &Token{path: path, text: text, read: time.Now()}, err
}

// exists reports whether calls send a token. TokenFile refuses an empty file.
func (t *Token) exists() bool { return t.path != "" || t.text != "" }

// get returns the token, or "" for none. If the file cannot be used, for example
// because it is being replaced, get logs that and returns the previous token.
func (t *Token) get(log *slog.Logger) string {
	if t.path == "" {
		return t.text
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now(); now.Sub(t.read) >= tokenEvery {
		t.read = now
		text, err := readToken(t.path)
		if err == nil {
			t.text = text
		} else if !t.bad {
			log.Warn(BadTokenFile, "file", t.path, "cause", err.Error())
		}
		t.bad = err != nil
	}
	return t.text
}

// refused reports whether the file has a different token from the one that a node has
// refused, so that the call can be repeated.
func (t *Token) refused(sent string, log *slog.Logger) bool {
	if t.path == "" {
		return false
	}
	t.mu.Lock()
	t.read = time.Time{}
	t.mu.Unlock()
	return t.get(log) != sent
}

func readToken(path string) (string, error) {
	b, err := textfile.Read(path)
	if err != nil {
		return "", invalid("WithTokenFile: " + err.Error())
	}
	text := strings.TrimSpace(string(b))
	if text == "" {
		return "", invalid("WithTokenFile: " + path + " is empty")
	}
	return text, checkToken(text)
}

func checkToken(text string) error {
	if strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return invalid("a token is printable ASCII without spaces")
	}
	return nil
}
