package client

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"
)

// lackRemembered is how long a client does without something that an older node has refused.
const lackRemembered = time.Minute

// lack remembers that the cluster does not know a field or a call yet.
type lack struct{ noted atomic.Pointer[time.Time] }

func (l *lack) note() { l.noted.Store(new(time.Now())) }

func (l *lack) holds() bool {
	noted := l.noted.Load()
	return noted != nil && time.Since(*noted) < lackRemembered
}

// unknownField reports whether a node has refused a request because it does not know the field.
func unknownField(err error, name string) bool {
	return errors.Is(err, ErrInvalid) && strings.Contains(problemOf(err).Detail, name+" is not a member")
}
