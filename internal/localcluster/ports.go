package localcluster

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
)

// FreePorts hands out blocks of blockSize ports. They are below the range for outgoing
// connections, so that nobody takes a node's port while the node is down.
const firstPort, blockSize, blocks = 12000, 30, 650

var (
	firstBlock  = rand.IntN(blocks) // other processes begin elsewhere
	blocksGiven atomic.Int64
)

// FreePorts returns the first of n consecutive ports on which nobody listens. It goes
// through all blocks before it returns one again.
func FreePorts(n int) (int, error) {
	need := (n + blockSize - 1) / blockSize
next:
	for range blocks {
		base := firstPort + (firstBlock+int(blocksGiven.Add(int64(need)))-need)%blocks*blockSize
		for port := base; port < base+n; port++ {
			l, err := net.Listen("tcp", Address(port))
			if err != nil {
				continue next
			}
			l.Close()
		}
		return base, nil
	}
	return 0, errors.New("no free block of ports")
}

// Address returns the address of a port on the loopback interface.
func Address(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
