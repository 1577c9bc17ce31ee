//go:build linux

package rig

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"

	"github.com/moby/spdystream"
)

const kubeletPort = 10250

// serveStreams serves the kubelet's side of kubectl exec, logs and port-forward.
func (c *Cluster) serveStreams() error {
	l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", HostIP, kubeletPort))
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	for pattern, serve := range map[string]func(*container, http.ResponseWriter, *http.Request){
		"/exec/{namespace}/{pod}/{container}": (*container).serveExec,
		"/portForward/{namespace}/{pod}":      (*container).servePortForward,
		"/containerLogs/{namespace}/{pod}/{container}": func(c *container, w http.ResponseWriter, r *http.Request) {
			http.ServeFile(w, r, c.logFile())
		},
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if found := c.containerOf(r); found != nil {
				serve(found, w, r)
			} else {
				http.Error(w, "container not found", http.StatusNotFound)
			}
		})
	}
	(&httptest.Server{Listener: l, Config: &http.Server{Handler: mux, ErrorLog: c.log}}).StartTLS()
	return nil
}

func (c *Cluster) containerOf(r *http.Request) *container {
	for _, p := range c.podsIn(r.PathValue("namespace")) {
		for _, found := range slices.Concat(p.main, p.init) {
			if name := r.PathValue("container"); p.Metadata.Name == r.PathValue("pod") && (name == "" || name == found.Name) {
				return found
			}
		}
	}
	return nil
}

// upgradeToSPDY switches to SPDY, and calls accept for each stream that the client opens.
func upgradeToSPDY(w http.ResponseWriter, protocol string, accept func(*spdystream.Stream)) (*spdystream.Connection, error) {
	raw, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(raw, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"+
		"X-Stream-Protocol-Version: %s\r\n\r\n", protocol)
	conn, err := spdystream.NewConnection(raw, true)
	if err != nil {
		return nil, err
	}
	go func() {
		defer raw.Close()
		conn.Serve(func(s *spdystream.Stream) {
			if s.SendReply(http.Header{}, false) == nil {
				accept(s)
			}
		})
	}()
	return conn, nil
}

// serveExec runs a command with the container's root, mounts, user and environment.
func (c *container) serveExec(w http.ResponseWriter, r *http.Request) {
	c.pod.mu.Lock()
	running := c.running
	c.pod.mu.Unlock()
	if !running {
		http.Error(w, "container is not running", http.StatusBadRequest)
		return
	}

	opened := make(chan *spdystream.Stream, 4)
	conn, err := upgradeToSPDY(w, "v4.channel.k8s.io", func(s *spdystream.Stream) { opened <- s })
	if err != nil {
		return
	}

	query, box := r.URL.Query(), c.sandbox
	box.Args = query["command"]
	cmd := box.command()
	streams := map[string]*spdystream.Stream{}
	for len(streams) < 1+len(query["input"])+len(query["output"])+len(query["error"]) {
		select {
		case s := <-opened:
			streams[s.Headers().Get("streamType")] = s
		case <-conn.CloseChan():
			return
		}
	}

	if s := streams["stdin"]; s != nil {
		if in, err := cmd.StdinPipe(); err == nil {
			go func() { _, _ = io.Copy(in, s); in.Close() }()
		}
	}
	if s := streams["stdout"]; s != nil {
		cmd.Stdout = s
	}
	if s := streams["stderr"]; s != nil {
		cmd.Stderr = s
	}

	status := jsonObject{"status": "Success"}
	if err := cmd.Run(); err != nil {
		status = jsonObject{
			"status": "Failure", "reason": "NonZeroExitCode", "message": err.Error(),
			"details": jsonObject{"causes": []jsonObject{
				{"reason": "ExitCode", "message": fmt.Sprint(cmd.ProcessState.ExitCode() & 0xff)},
			}},
		}
	}

	_ = json.NewEncoder(streams["error"]).Encode(status)
	for _, s := range streams {
		s.Close()
	}
}

func (c *container) servePortForward(w http.ResponseWriter, _ *http.Request) {
	_, _ = upgradeToSPDY(w, "portforward.k8s.io", func(s *spdystream.Stream) {
		if s.Headers().Get("streamType") != "data" {
			s.Close() // the stream for errors
			return
		}
		go func() {
			defer s.Close()
			runtime.LockOSThread() // never unlocked, so the thread ends with this goroutine
			if enterNetwork(c.pod.netnsFile()) != nil {
				return
			}
			port, err := net.Dial("tcp", "127.0.0.1:"+s.Headers().Get("port"))
			if err != nil {
				return
			}
			defer port.Close()
			go func() {
				_, _ = io.Copy(port, s)
				_ = port.(*net.TCPConn).CloseWrite()
			}()
			_, _ = io.Copy(s, port)
		}()
	})
}
