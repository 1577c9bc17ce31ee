package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

// ListenError says that the address of a flag cannot be listened on.
type ListenError struct {
	Flag, Address string
	Err           error
}

func (e *ListenError) Error() string {
	return fmt.Sprintf("%s %s cannot be listened on: %v", e.Flag, e.Address, e.Err)
}

// listen listens on the address that flag has set. While the address is in use, it
// tries again until patience or ctx ends, and calls say once.
func listen(ctx context.Context, flag, address string, patience time.Duration, say func(string)) (net.Listener, error) {
	for end := time.Now().Add(patience); ; {
		l, err := net.Listen("tcp", address)
		if err == nil {
			return l, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(end) || ctx.Err() != nil {
			return nil, &ListenError{flag, address, err}
		}
		if say != nil {
			say(fmt.Sprintf("%s %s is in use, perhaps by this node's previous process: waiting for it, up to %v", flag, address, patience))
			say = nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}
