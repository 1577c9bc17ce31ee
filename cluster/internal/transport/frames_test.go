package transport

import (
	"bytes"
	"errors"
	"testing"

	"github.com/onced/onced/cluster/peerpb"
)

// A frame that claims to be too long is refused by its length alone.
func TestReadFrameRejectsOversizedFrames(t *testing.T) {
	t.Parallel()
	for limit, b := range map[int][]byte{MaxHello: {0, 1, 0, 1}, MaxFrame: {0, 0x80, 0, 1}} {
		if err := ReadFrame(bytes.NewReader(b), &peerpb.Hello{}, limit); !errors.Is(err, errFrameTooLarge) {
			t.Errorf("reading a frame above the limit of %d bytes: err = %v, want errFrameTooLarge", limit, err)
		}
	}
}
