package cluster

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/internal/pki"
)

// Standing says to which cluster a node or a data directory belongs.
type Standing struct {
	NodeID    string
	ClusterID string
	Started   bool     // it is past its first start
	Members   []Member // as far as it knows
	Ancestors []string // the clusters that this one was restored or recovered from, newest first
	Former    []Member // of the newest ancestor; only the directory that was restored or recovered has them
	Progress  uint64   // the last log entry of a node that responds; 0: it does not say
	Refused   string   // why a node responds but reports nothing; then only NodeID is set
	// AlwaysAlone means that the directory's cluster was founded with this node alone, and never had another.
	AlwaysAlone bool
}

// StandingOf reads the standing of a data directory. That of an empty one is zero.
func StandingOf(dataDir string) (Standing, error) {
	id, err := identity.ReadFile(filepath.Join(dataDir, identity.FileName))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return Standing{
		NodeID:    id.NodeID,
		ClusterID: id.ClusterID,
		Started:   id.Initialised,
		Members:   id.Members,
		Ancestors: strings.Fields(id.RestoredFrom),
		Former:    id.FormerMembers,
		AlwaysAlone: id.Initialised && len(id.Members) == 1 && id.IsMember(id.NodeID) &&
			len(id.Instances) == 1 && id.RestoredFrom == "",
	}, err
}

// Survey returns the standing of the nodes that respond, sorted by id. asker is the node
// that the certificates name; they may be nil.
//
// Its hello names no disk and no cluster. So every version refuses it, says who it is,
// and changes nothing.
func Survey(ctx context.Context, asker string, certificates *pki.Source, nodes []Member) []Standing {
	cfg := transport.Config{TLS: certificates, PlaintextToo: true, Wall: time.Now}
	handler := &handshakeHandler{id: identity.InMemory(identity.Identity{NodeID: asker})}
	found := make([]Standing, len(nodes))
	var asked sync.WaitGroup
	for i, m := range nodes {
		asked.Go(func() {
			switch r, err := transport.Greet(ctx, cfg, handler, m.Address); {
			case err != nil:
			case r.NodeId == "":
				found[i] = Standing{NodeID: m.ID, Refused: r.Refused}
			default:
				found[i] = Standing{
					NodeID:    r.NodeId,
					ClusterID: r.ClusterId,
					Started:   r.Initialised,
					Members:   identity.MembersFromProto(r.Members),
					Ancestors: strings.Fields(r.RestoredFrom),
					Progress:  r.Progress,
				}
			}
		})
	}
	asked.Wait()
	found = slices.DeleteFunc(found, func(s Standing) bool { return s.NodeID == "" })
	slices.SortFunc(found, func(a, b Standing) int { return strings.Compare(a.NodeID+" "+a.ClusterID, b.NodeID+" "+b.ClusterID) })
	return slices.CompactFunc(found, func(a, b Standing) bool { return a.NodeID == b.NodeID && a.ClusterID == b.ClusterID })
}
