package server

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

// CheckMove refuses new addresses that do not fit this node's other settings, or that would
// let a copy of the cluster run beside the original. next are the members of own at those addresses.
func (c *Config) CheckMove(ctx context.Context, own cluster.Standing, next []cluster.Member, warn func(string)) error {
	if own.NodeID != c.NodeID {
		return &ConfigError{
			fmt.Sprintf("%s has the data of %s, not of %s", c.DataDir, own.NodeID, c.NodeID),
			"give that node's --config",
		}
	}

	was, now := memberAddress(own.Members, c.NodeID), memberAddress(next, c.NodeID)
	if now != c.PeerAdvertise {
		return &ConfigError{
			fmt.Sprintf("the cluster list has %s at %s, but peer-advertise is %s", c.NodeID, now, c.PeerAdvertise),
			"make them agree",
		}
	}

	api, err := url.Parse(c.HTTPAdvertise)
	if err != nil {
		return err
	}
	if host := netaddr.Host(was); host == api.Hostname() && host != netaddr.Host(now) {
		return &ConfigError{
			fmt.Sprintf("http-advertise still sends callers to %s, the former address of %s", host, c.NodeID),
			"correct http-advertise",
		}
	}

	certificates, err := c.Certificates(nil)
	if err != nil {
		return err
	}
	if certificates != nil && certificates.Get().Chain[0].VerifyHostname(api.Hostname()) != nil {
		warn(fmt.Sprintf("callers will refuse the certificate of %s, which lacks %s. "+
			"Have your CA issue one, or run: onced init --renew --host %[2]s", c.NodeID, api.Hostname()))
	}

	left := slices.DeleteFunc(slices.Clone(own.Members), func(m cluster.Member) bool { return slices.Contains(next, m) })
	return c.refuseMembersAtOldAddresses(ctx, certificates, own, left)
}

// refuseSelfAtOldAddress refuses a node at a new address while it also runs at its former one.
func (c *Config) refuseSelfAtOldAddress(ctx context.Context, certificates *pki.Source, own cluster.Standing) error {
	was := memberAddress(own.Members, c.NodeID)
	if was == "" || was == c.PeerAdvertise {
		return nil
	}
	refusal := c.refuseMembersAtOldAddresses(ctx, certificates, own, []cluster.Member{{ID: c.NodeID, Address: was}})
	if refusal == nil {
		return nil
	}
	unlock, err := storage.Lock(c.DataDir)
	if err != nil { // the running node has this very directory, which is no copy
		return err
	}
	_ = unlock() // the process ends
	return refusal
}

// refuseMembersAtOldAddresses returns an error if a member still runs at the address that it is
// said to have left.
func (c *Config) refuseMembersAtOldAddresses(
	ctx context.Context, certificates *pki.Source, own cluster.Standing, left []cluster.Member,
) error {
	for _, s := range cluster.Survey(ctx, c.NodeID, certificates, left) {
		was := memberAddress(left, s.NodeID)
		// A node that has moved may respond at a former address too, but does not call that its own.
		if was == "" || s.ClusterID != own.ClusterID || memberAddress(s.Members, s.NodeID) != was {
			continue
		}
		return &ConfigError{
			fmt.Sprintf("%s of this cluster still runs at %s: "+
				"a copy of the cluster beside the original would run the same keys", s.NodeID, was),
			"if the nodes have moved, stop that one first, or correct the cluster list; " +
				"to make a test copy, restore a backup: see docs/run/backups.md#practise-a-restore",
		}
	}
	return nil
}

func memberAddress(members []cluster.Member, id string) string {
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.ID == id })
	if i < 0 {
		return ""
	}
	return members[i].Address
}
