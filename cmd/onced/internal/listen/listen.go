// Package listen opens the ports of a node or a gateway. It waits for an address that the
// machine does not have yet, as early in a boot.
package listen

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/onced/onced/internal/sleep"
)

const (
	retryInterval    = 100 * time.Millisecond
	dnsRetryInterval = time.Second // longer, to limit the load on the name server
	remindEvery      = time.Minute
)

// Error says that the address of a flag cannot be listened on.
type Error struct {
	Flag, Address string
	Err           error
}

func (e *Error) Error() string {
	return fmt.Sprintf("%s %s cannot be listened on: %v", e.Flag, e.Address, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// Hint says what to do about the error.
func (e *Error) Hint() string {
	switch {
	case errors.Is(e.Err, syscall.EADDRINUSE):
		return "stop the process that uses that port, or choose another with " + e.Flag
	case errors.Is(e.Err, syscall.EACCES):
		return "a port below 1024 needs root or CAP_NET_BIND_SERVICE; or choose another with " + e.Flag
	}
	return "give " + e.Flag + " an address of this machine, or only a port, as in :4747"
}

// Port is the address that a flag has set.
type Port struct {
	Flag, Address string
	Patience      time.Duration // how long to wait while another process has the port
	Report        func(string)  // reports what the start waits for
	Config        net.ListenConfig
}

// Open listens on the port, once the machine has its address.
func (p Port) Open(ctx context.Context) (net.Listener, error) {
	if err := p.AwaitAddress(ctx); err != nil {
		return nil, err
	}
	end := time.Now().Add(p.Patience)
	for said := false; ; said = true {
		l, err := p.Config.Listen(context.WithoutCancel(ctx), "tcp", p.Address)
		if err == nil {
			return l, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) || !time.Now().Before(end) || ctx.Err() != nil {
			return nil, &Error{p.Flag, p.Address, err}
		}
		if !said {
			p.Report(fmt.Sprintf("%s %s is in use, perhaps by this node's previous process: waiting for it, up to %v",
				p.Flag, p.Address, p.Patience))
		}
		_ = sleep.For(ctx, retryInterval)
	}
}

// AwaitAddress waits until the machine has the address, and does not open the port. It has no
// time limit, because a process that exits for its settings is not started again. Its only
// error is that of ctx.
func (p Port) AwaitAddress(ctx context.Context) error {
	host, port, _ := net.SplitHostPort(p.Address)
	if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
		return nil // Open says what is wrong
	}
	var said time.Time
	for {
		why, pause := whyHostNotYetBindable(ctx, host)
		if why == "" {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if time.Since(said) >= remindEvery {
			said = time.Now()
			p.Report(fmt.Sprintf("%s %s: %s. Waiting for it; if the address is wrong, correct %[1]s", p.Flag, p.Address, why))
		}
		_ = sleep.For(ctx, pause)
	}
}

// whyHostNotYetBindable says why nothing can listen on host yet, and when to ask again. It returns "" if
// waiting would not help.
func whyHostNotYetBindable(ctx context.Context, host string) (why string, pause time.Duration) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err == nil {
		_ = l.Close()
		return "", 0
	}
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		return "the name " + host + " does not resolve (" + lookup.Err + ")", dnsRetryInterval
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.ENODEV) {
		return "this machine does not have the address " + host, retryInterval
	}
	return "", 0
}
