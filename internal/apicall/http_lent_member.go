package apicall

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
)

// MinLentBytes is the size from which a value is worth lending. A call of that size is never batched.
const MinLentBytes = 4 * maxItemBytes

// LentMember is a large member of a request's body, which is sent from the memory of its owner.
//
// A transport may read a body after its call has returned, when the owner may be changing the value.
// A node could then record a mixture of two responses. So each read fails after TakeBack.
type LentMember struct {
	prefix string

	mu    sync.RWMutex // guards value
	value []byte       // nil: it was taken back
}

// LendMember returns the member with this name. value must be valid JSON.
func LendMember(name string, value []byte) *LentMember {
	return &LentMember{prefix: "," + strconv.Quote(name) + ":", value: value}
}

// TakeBack ends all use of the value. m may be nil.
func (m *LentMember) TakeBack() {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.value = nil
	}
}

var errTakenBack = errors.New("the call has ended before its body was sent")

// ReadAt implements io.ReaderAt for the value.
func (m *LentMember) ReadAt(p []byte, offset int64) (int, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.value == nil {
		return 0, errTakenBack
	}
	return bytes.NewReader(m.value).ReadAt(p, offset)
}

// appendToObject returns a body with the members of object, of which there must be one, and m.
func (m *LentMember) appendToObject(object []byte) (body io.ReadCloser, length int64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	end := len(object) - len("}")
	value := io.NewSectionReader(m, 0, max(1, int64(len(m.value)))) // at least one read, which fails after TakeBack
	parts := io.MultiReader(bytes.NewReader(object[:end]), strings.NewReader(m.prefix), value, bytes.NewReader(object[end:]))
	return io.NopCloser(parts), int64(len(object)+len(m.prefix)) + value.Size()
}

// echoWindow is how much of a response is compared at once. An echo must begin within the first such part.
const echoWindow = 8 << 10

// skipEcho returns a response in which null replaces the value of m, if the response repeats m exactly.
// Otherwise it returns the response as it is.
func (m *LentMember) skipEcho(response io.Reader) (_ io.Reader, skipped bool) {
	rest := bufio.NewReaderSize(response, echoWindow)
	start, _ := rest.Peek(echoWindow)
	before, _, found := bytes.Cut(start, []byte(m.prefix))
	if !found {
		return rest, false
	}
	head := strings.NewReader(string(before) + m.prefix)
	_, _ = rest.Discard(head.Len())

	own := make([]byte, echoWindow)
	for same := int64(0); ; {
		n, err := m.ReadAt(own, same)
		if n == 0 && err == io.EOF {
			return io.MultiReader(head, strings.NewReader("null"), rest), true
		}
		if echo, _ := rest.Peek(n); n == 0 || !bytes.Equal(echo, own[:n]) {
			return io.MultiReader(head, io.NewSectionReader(m, 0, same), rest), false
		}
		_, _ = rest.Discard(n)
		same += int64(n)
	}
}
