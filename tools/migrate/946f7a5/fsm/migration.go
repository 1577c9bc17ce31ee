//go:build migration

package fsm

import (
	"bufio"
	"crypto/sha256"
	"io"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// A snapshot of e7d9c7e has no frames for responses, so the later kinds differ.
const (
	oldFingerprint = frameRecord + 1 + iota
	oldAudit
	oldTrailer
)

// Conversion is a state that was made from one of e7d9c7e.
type Conversion struct {
	*Machine
	Converted int // records
	Renamed   int // those of them that are stored under two names
}

// Convert reads a snapshot of e7d9c7e. The lost nodes are recorded as removed. The
// result depends on nothing but the arguments.
func Convert(r io.Reader, lost []string) (*Conversion, error) {
	frames := frameReader{in: bufio.NewReader(r), sum: sha256.New()}
	magic := make([]byte, len(snapshotMagic)+1)
	if err := frames.full(magic); err != nil {
		return nil, err
	}
	if string(magic) != snapshotMagic+"\x02" {
		return nil, damaged("not of format 2")
	}
	c := &Conversion{Machine: newEmpty(NewMemory())}
	unchanged := &restorer{m: c.Machine}
	for {
		kind, payload, err := frames.next()
		if err != nil {
			return nil, err
		}
		switch kind {
		case frameHeader:
			err = unchanged.readHeader(payload)
			c.lease, c.level, c.ticks = LeaseTime(c.now), 2, nil // leases were counted in log time
		case frameNamespace:
			err = c.addNamespace(payload)
		case frameNode:
			err = unchanged.readNode(payload)
		case frameRecord:
			err = c.addRecord(payload)
		case oldFingerprint:
			err = c.addFingerprint(payload)
		case oldAudit:
			err = unchanged.readAudit(payload)
		case oldTrailer:
			for _, id := range lost {
				node := c.nodeCopy(id)
				node.Wish = fsmpb.NodeWish_NODE_WISH_OUT
				c.putNode(node)
			}
			c.save()
			return c, nil
		default:
			err = damaged("frame of unknown kind %d", kind)
		}
		if err != nil {
			return nil, err
		}
		if len(c.store.slots) >= 1024 {
			c.save()
		}
	}
}

func (c *Conversion) addNamespace(payload []byte) error {
	p := new(fsmpb.Namespace)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	p.CallerEpoch = 1
	c.putNamespace(namespaceFromProto(p))
	return nil
}

func (c *Conversion) addRecord(payload []byte) error {
	p := new(fsmpb.Record)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	r := recordFromProto(p)
	sp := c.spaces[r.Namespace]
	if sp.ns.Retired { // e7d9c7e left these to its sweeps
		return nil
	}
	r.CallerEpoch = 1
	r.ResponseSize = int64(len(r.Response)) // its field number was that of "dropped"
	if r.HasResponse {
		r.ResponseHash = hashOf(r.Response)
	}
	if r.Status == Pending {
		r.LeaseEnd = LeaseTime(r.LeaseExpiresAt)
	}
	if twin := c.store.slot(r.Namespace, r.Key).now; twin != nil {
		c.take(sp, twin)
	}
	c.put(sp, r)
	c.Converted++

	// A gateway stored each key as it was sent, and now looks for some under another
	// name. A record does not say whether a gateway made it, so it gets both.
	twin := *r
	twin.Key = idem.StoredKey(r.Key, "")
	if r.Fingerprint == "" && c.get(sp, twin.Key) == nil {
		twin.RerunOnLeaseExpiry = false // its holder settles only the first name
		c.put(sp, &twin)
		c.Renamed++
	}
	return nil
}

func (c *Conversion) addFingerprint(payload []byte) error {
	p := new(fsmpb.FingerprintPointer)
	if err := decodeFrame(payload, p); err != nil {
		return err
	}
	if !c.spaces[p.Namespace].ns.Retired {
		c.moveFingerprint(p.Namespace, p.Fingerprint, p.Key)
	}
	return nil
}
