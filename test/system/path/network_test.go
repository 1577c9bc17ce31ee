package main

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

func TestPartitionDelaysOrResetsConnections(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	port, err := localcluster.FreePorts(2)
	must(err)
	r := &rig{nextPort: port}
	server := r.addProgram("echo", 1)
	listener, err := net.Listen("tcp", server.links[0].back)
	must(err)
	defer listener.Close()
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go io.Copy(c, c)
		}
	}()
	go server.links[0].serve(t.Context().Done())
	var c net.Conn
	must(awaitSuccess(t.Context(), "the link", func(context.Context) error {
		c, err = net.Dial("tcp", server.links[0].front)
		return err
	}))
	defer c.Close()
	must(c.SetDeadline(time.Now().Add(waitTimeout)))
	servers, b := &partitionSide{programs: []*program{server}}, []byte{1}

	r.network.startPartition(newPartitionSide(), servers, false) // from somebody else
	c.Write(b)
	_, err = c.Read(b)
	must(err)
	r.network.heal()

	for _, reset := range []bool{false, true} {
		calls, cut := server.calls.Load(), r.network.startPartition(servers, newPartitionSide(currentProcessAsProgram()), reset)
		c.Write(b)
		must(waitUntil(t.Context(), "the cut", func() bool { return cut.held.Load() == 1 }))
		arrived := server.calls.Load() > calls
		r.network.heal()
		if _, err := c.Read(b); arrived != reset || (err != nil) != reset {
			t.Errorf("partition with reset = %v: call arrived = %v, read error = %v, want both only with reset",
				reset, arrived, err)
		}
	}
}
