package early

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/peers"
)

// proxy is the process between the callers and the service. It calls only the leader of its cluster.
type proxy struct {
	system, program string
	cluster         *peers.DistantSystem
	arguments       func(dir, address, service, leader string) ([]string, error)

	address string
	first   peers.RaftStatus // at the start
	process *localcluster.Process
}

func gatewayArguments(dir, address, service, leader string) ([]string, error) {
	config := filepath.Join(dir, "gateway.toml")
	routes := fmt.Appendf(nil, "[[routes]]\npath = %q\n[[routes]]\npath = %q\nrespond-early = true\n", waitingPath, earlyPath)
	return []string{
		"gateway", "--config", config, "--listen", address, "--admin-listen", "127.0.0.1:0",
		"--namespace", "default", "--upstream", service, "--endpoints", leader, "--discovery", "false",
	}, os.WriteFile(config, routes, 0o600)
}

func etcdProxyArguments(_, address, service, leader string) ([]string, error) {
	return []string{EtcdProxyCommand, address, service, leader}, nil
}

// start returns when the proxy listens.
func (p *proxy) start(ctx context.Context, dir, service string) (err error) {
	if p.first, err = p.cluster.Status(ctx); err != nil {
		return err
	}
	port, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	p.address = localcluster.Address(port)
	args, err := p.arguments(dir, p.address, service, p.first.Leader)
	if err != nil {
		return err
	}

	cmd := exec.Command(p.program, args...)
	cmd.Env = localcluster.CleanEnvironment()
	if p.process, err = localcluster.StartLogged(filepath.Join(dir, p.system+"-proxy.log"), cmd); err != nil {
		return err
	}
	err = localcluster.Await(ctx, 30*time.Second, func() error {
		c, err := net.Dial("tcp", p.address)
		if err != nil {
			return err
		}
		return c.Close()
	}, p.process)
	if err != nil {
		p.process.Kill()
	}
	return err
}

// hasLeaderChanged reports whether the proxy may have called a follower, which takes longer.
func (p *proxy) hasLeaderChanged(ctx context.Context) (bool, error) {
	status, err := p.cluster.Status(ctx)
	return status.Term != p.first.Term, err
}
