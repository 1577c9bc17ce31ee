//go:build linux

package rig

import (
	"net"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

const clusterDomain = ".svc.cluster.local."

// dnsRecords has the records of the cluster's DNS, by the uid of the object that they come from.
type dnsRecords struct {
	mu      sync.Mutex
	records map[string]map[string]string
}

func (d *dnsRecords) set(uid string, records map[string]string, deleted bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.records[uid] = records; deleted {
		delete(d.records, uid)
	}
}

func (d *dnsRecords) lookUp(name string) (netip.Addr, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, records := range d.records {
		if address, err := netip.ParseAddr(records[strings.ToLower(name)]); err == nil {
			return address, true
		}
	}
	return netip.Addr{}, false
}

type service struct {
	Metadata metadata
	Spec     struct{ ClusterIP string }
}

type endpointSlice struct {
	Metadata  metadata
	Endpoints []struct {
		Addresses  []string
		Hostname   string
		Conditions struct{ Ready bool }
	}
}

// serveDNS serves the names of Services, and of the pods behind headless ones. Unlike
// CoreDNS it caches nothing.
func (c *Cluster) serveDNS() error {
	conn, err := net.ListenPacket("udp", HostIP+":53")
	if err != nil {
		return err
	}

	known := &dnsRecords{records: map[string]map[string]string{}}
	watchObjects(c, "/api/v1/services", func(s service, deleted bool) {
		name := s.Metadata.Name + "." + s.Metadata.Namespace + clusterDomain
		known.set(s.Metadata.UID, map[string]string{name: s.Spec.ClusterIP}, deleted)
	})
	watchObjects(c, "/apis/discovery.k8s.io/v1/endpointslices", func(s endpointSlice, deleted bool) {
		records := map[string]string{}
		for _, e := range s.Endpoints {
			if e.Conditions.Ready && e.Hostname != "" {
				serviceName := s.Metadata.Labels["kubernetes.io/service-name"]
				records[e.Hostname+"."+serviceName+"."+s.Metadata.Namespace+clusterDomain] = e.Addresses[0]
			}
		}
		known.set(s.Metadata.UID, records, deleted)
	})

	go func() {
		for packet := make([]byte, 1500); ; {
			size, from, err := conn.ReadFrom(packet)
			var query dnsmessage.Message
			if err != nil || query.Unpack(packet[:size]) != nil || len(query.Questions) != 1 {
				continue
			}
			if response, err := known.respond(query).Pack(); err == nil {
				_, _ = conn.WriteTo(response, from)
			}
		}
	}()
	return nil
}

func (d *dnsRecords) respond(query dnsmessage.Message) *dnsmessage.Message {
	q := query.Questions[0]
	m := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true},
		Questions: query.Questions,
	}
	switch address, found := d.lookUp(q.Name.String()); {
	case !found:
		m.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA:
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: address.As4()},
		}}
	}
	return m
}
