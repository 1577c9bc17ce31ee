package apicall

import (
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/textfile"
)

// TokenReloadInterval is how often the token file is read while calls are made.
const TokenReloadInterval = 5 * time.Second

// BadTokenFile is logged when the file of a token can no longer be used.
const BadTokenFile = "the token file cannot be used, so the previous API token stays in use"

// Token is the token that calls send. It is fixed, or comes from a file. A new token in
// the file may be half written, so the old one is kept until the new one is accepted, or
// the old one is refused.
type Token struct {
	path     string // "": the token is fixed
	reloader fsguard.Reloader

	mu   sync.Mutex // guards all below, and is never held during a read
	text string
	read time.Time
	bad  bool // the last read failed

	candidate string // the token in the file, if it differs from text
	paused    bool   // the candidate was refused, and is tried again after the next read
	reported  bool   // the refusal of the candidate was logged
}

// FixedToken returns the token text. "" means no token.
func FixedToken(text string) (*Token, error) {
	return &Token{text: text}, checkAPITokenCharacters(text)
}

// TokenFile returns the token that is in a file.
func TokenFile(path string) (*Token, error) {
	text, err := readTokenFile(path)
	return &Token{path: path, text: text, read: time.Now()}, err
}

// isSet reports whether calls send a token. TokenFile refuses an empty file.
func (t *Token) isSet() bool { return t.path != "" || t.text != "" }

// get returns the token, or "" for none. If the file cannot be used, for example
// because it is being replaced, get logs that and returns the previous token.
func (t *Token) get(log *slog.Logger) string {
	if t.path == "" {
		return t.text
	}
	t.reloadIfOlderThan(TokenReloadInterval, log)
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.candidateOrCurrentToken()
}

func (t *Token) candidateOrCurrentToken() string {
	if t.candidate != "" && !t.paused {
		return t.candidate
	}
	return t.text
}

// reloadIfOlderThan reads the file again if it was last read that long ago. It does not wait for a
// file that hangs.
func (t *Token) reloadIfOlderThan(after time.Duration, log *slog.Logger) {
	t.mu.Lock()
	if time.Since(t.read) >= after {
		t.read = time.Now()
		if after > 0 {
			t.paused = false
		}
		if err := t.reloader.Overdue(); err != nil {
			t.recordReadError(err, log)
		}
		t.reloader.Start(t.path, func() { t.reload(log) })
	}
	t.mu.Unlock()
	t.reloader.Wait()
}

func (t *Token) recordReadError(err error, log *slog.Logger) {
	if err != nil && !t.bad {
		log.Warn(BadTokenFile, "file", t.path, "cause", err.Error())
	}
	t.bad = err != nil
}

func (t *Token) reload(log *slog.Logger) {
	saved, err := readTokenFile(t.path)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordReadError(err, log)
	if t.bad || saved == t.candidate {
		return
	}
	t.candidate, t.paused, t.reported = saved, false, false
	if saved == t.text {
		t.candidate = ""
	}
}

// promoteCandidateIfAccepted records that a node has accepted the API token sent. If that is the new one from the
// file, it replaces the old one.
func (t *Token) promoteCandidateIfAccepted(sent string) {
	if t.path == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if sent == t.candidate {
		t.text, t.candidate = sent, ""
	}
}

// reloadAfterRejection records that a node has refused the API token sent, and reads the file again. It
// reports whether there is another token, with which the call can be repeated.
func (t *Token) reloadAfterRejection(sent string, log *slog.Logger) bool {
	if t.path == "" {
		return false
	}
	t.reloadIfOlderThan(0, log)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case sent == t.candidate:
		if !t.reported {
			log.Warn(BadTokenFile, "file", t.path, "cause", "the cluster refuses the token in it")
		}
		t.paused, t.reported = true, true
	case sent == t.text && t.candidate != "":
		t.text, t.candidate = t.candidate, ""
	}
	return t.candidateOrCurrentToken() != sent
}

func readTokenFile(path string) (string, error) {
	b, err := textfile.Read(path)
	if err != nil {
		return "", newInvalidRequestError("WithTokenFile: " + err.Error())
	}
	text := strings.TrimSpace(string(b))
	if text == "" {
		return "", newInvalidRequestError("WithTokenFile: " + path + " is empty")
	}
	if checkAPITokenCharacters(text) != nil {
		return "", newInvalidRequestError("WithTokenFile: " + path + " must contain only the token, " +
			"which is printable ASCII without spaces")
	}
	return text, nil
}

func checkAPITokenCharacters(text string) error {
	if strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return newInvalidRequestError("a token is printable ASCII without spaces")
	}
	return nil
}
