package gatewayserver

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"
)

// reloadSocket takes requests for a reload, and responds with the result, which a signal cannot do. The
// admin port is no place for that: it has no authentication, and its address is in the file that may be broken.
type reloadSocket struct {
	server   http.Server
	listener net.Listener // nil: there is no path
	requests chan chan<- ReloadResult
}

// openReloadSocket serves a Unix socket at path, until it is closed. Without a path, no request comes.
func openReloadSocket(ctx context.Context, path string) (*reloadSocket, error) {
	s := &reloadSocket{requests: make(chan chan<- ReloadResult)}
	if path == "" {
		return s, nil
	}
	listener, err := listenOnPrivateSocket(path)
	if err != nil {
		return nil, &ConfigError{
			fmt.Sprintf("--reload-socket: %v", err),
			"give each gateway a short path of its own, in a directory that it may write to",
		}
	}

	mux := http.NewServeMux()
	mux.HandleFunc("POST /reload", func(w http.ResponseWriter, r *http.Request) {
		reply := make(chan ReloadResult, 1)
		select {
		case s.requests <- reply:
			_ = json.MarshalWrite(w, <-reply, jsontext.AllowInvalidUTF8(true))
		case <-ctx.Done():
			_ = json.MarshalWrite(w, refusedWhileStopping)
		case <-r.Context().Done():
		}
	})
	s.server.Handler, s.server.ReadHeaderTimeout = mux, time.Minute
	s.listener = listener
	go s.server.Serve(listener)
	return s, nil
}

// close frees the path also if the server has not begun to serve yet.
func (s *reloadSocket) close() {
	s.server.Close()
	if s.listener != nil {
		s.listener.Close()
	}
}

// listenOnPrivateSocket creates a socket for this user. It replaces only one that a killed process has left.
func listenOnPrivateSocket(path string) (net.Listener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		if conn, err := net.Dial("unix", path); err == nil {
			conn.Close()
		} else if errors.Is(err, syscall.ECONNREFUSED) {
			_ = os.Remove(path)
		}
	}

	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		listener.Close()
		return nil, err
	}
	return listener, nil
}

// Reload asks the gateway at a socket to read its file again. An error means that it has not responded.
func Reload(ctx context.Context, socket string) (result ReloadResult, err error) {
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://gateway/reload", nil)
	if err != nil {
		return result, err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return result, err
	}
	defer response.Body.Close()

	if json.UnmarshalRead(response.Body, &result) != nil || result.Routes == "" && result.Refusal == "" {
		return result, fmt.Errorf("the response %q has no result of a reload", response.Status)
	}
	return result, nil
}
