package delay

import (
	"net"
	"time"

	"github.com/onced/onced/internal/lab/linkdelay"
	"github.com/onced/onced/internal/localcluster"
)

// Delays are the slow links and syncs of the nodes of a cluster.
type Delays struct {
	RoundTrip time.Duration
	Wrapper   []string // from SyncWrapper

	links []net.Listener
}

// OpenLink puts a link at the address that a node advertises, so that nobody gets around it. It returns
// the address at which the node must listen instead.
func (d *Delays) OpenLink(advertised string) (hidden string, err error) {
	port, err := localcluster.FreePorts(1)
	if err != nil {
		return "", err
	}
	link, err := net.Listen("tcp", advertised)
	if err != nil {
		return "", err
	}
	d.links = append(d.links, link)
	hidden = localcluster.Address(port)
	go linkdelay.Serve(link, hidden, d.RoundTrip)
	return hidden, nil
}

// Close closes the links. Their connections end with the nodes.
func (d *Delays) Close() {
	for _, link := range d.links {
		link.Close()
	}
}
