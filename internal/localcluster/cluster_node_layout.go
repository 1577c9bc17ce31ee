// Package localcluster runs a cluster on this machine, for onced dev, tests, fault
// injection and benchmarks: a Plan has its ports and folders, a Cluster starts its
// nodes, and a Process is one program. A test gets three nodes from package nodetest.
package localcluster

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

// Node says where one node listens and keeps its data.
type Node struct {
	ID         string
	HTTP, Peer string // host:port
	Data       string // "": in memory
}

// Args returns the arguments of onced that run the node, followed by more.
func (n Node) Args(more ...string) []string {
	return append([]string{
		"server", "--node-id", n.ID, "--data-dir", n.Data, "--http-addr", n.HTTP, "--peer-addr", n.Peer,
	}, more...)
}

// Plan is a cluster on this machine. Its nodes are numbered from 0.
type Plan struct {
	Dir    string // with a folder for each node
	Port   int    // the first of its ports
	Nodes  []Node
	Client *http.Client // trusts the nodes

	CAFile, Token string // of the admin, after Secure
}

// NewPlan lays out the nodes n1, n2, ... on the loopback interface, from port on. Their
// data is in dir, or in memory if that is "".
func NewPlan(dir string, port, nodes int) *Plan {
	p := &Plan{
		Dir:    dir,
		Port:   port,
		Client: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}},
	}
	for i := range nodes {
		at := HTTPPort(port, i+1)
		n := Node{ID: "n" + strconv.Itoa(i+1), HTTP: Address(at), Peer: Address(at + 1)}
		if dir != "" {
			n.Data = filepath.Join(dir, n.ID)
		}
		p.Nodes = append(p.Nodes, n)
	}
	return p
}

// FreePlan is NewPlan with ports from FreePorts.
func FreePlan(dir string, nodes int) (*Plan, error) {
	port, err := FreePorts(nodes * netaddr.PortStep)
	return NewPlan(dir, port, nodes), err
}

// Secure gives the cluster TLS, a token and backups as users do: with init of the
// program onced. Dir must not exist yet.
func (p *Plan) Secure(onced string) error {
	args := []string{"init", "--dir", p.Dir}
	for i, n := range p.Nodes {
		args = append(args, n.ID+"="+n.HTTP)
		p.Nodes[i].Data = filepath.Join(p.Dir, n.ID, "data")
	}
	if out, err := exec.Command(onced, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("onced init: %w: %s", err, out)
	}
	env, err := os.ReadFile(filepath.Join(p.Dir, "admin", "env.sh"))
	if err != nil {
		return err
	}
	p.CAFile, p.Token = filepath.Join(p.Dir, "admin", "ca.crt"), string(regexp.MustCompile(`onced_a_[\w-]+`).Find(env))
	certificates, err := pki.Open(pki.Files{CA: p.CAFile}, nil, nil)
	if err == nil {
		p.Client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: certificates.Get().Roots}
	}
	return err
}

// Args returns the arguments of onced that run node i as a member, followed by more. Empty nodes
// found the cluster by themselves.
func (p *Plan) Args(i int, more ...string) []string {
	if p.CAFile != "" {
		config := filepath.Join(p.Dir, p.Nodes[i].ID, "onced.toml")
		return append([]string{"server", "--config", config, "--bootstrap", "auto"}, more...)
	}
	var members []string
	for _, n := range p.Nodes {
		members = append(members, n.ID+"="+n.Peer)
	}
	return append(p.Nodes[i].Args("--cluster", strings.Join(members, ",")), more...)
}

// URLs returns the base URLs of the nodes.
func (p *Plan) URLs() (urls []string) {
	scheme := "http://"
	if p.CAFile != "" {
		scheme = "https://"
	}
	for _, n := range p.Nodes {
		urls = append(urls, scheme+n.HTTP)
	}
	return urls
}

// Ready returns an error unless all nodes are ready.
func (p *Plan) Ready() error {
	for _, url := range p.URLs() {
		if err := p.checkReady(url); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) checkReady(url string) error {
	res, err := p.Client.Get(url + "/readyz")
	if err != nil {
		return err
	}
	res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s is not ready", url)
	}
	return nil
}
