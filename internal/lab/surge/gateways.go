package surge

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/onced/onced/internal/localcluster"
)

// StartClients adds clients of the Go library. callers is the command line of a program that
// runs gocallers.Main. With its flag --plain, the clients are plain HTTP callers instead.
func (l *Load) StartClients(ctx context.Context, c Cluster, callers []string, clients int) error {
	line := append(slices.Clone(callers), "--clients", strconv.Itoa(clients))
	return l.StartCallerPrograms(ctx, c, Program{Line: line, Clients: clients}, 1)
}

// StartGateways starts gateways with their default settings, and adds each as a client. Their
// HTTP callers and their service are in the program callers, as in StartClients.
func (l *Load) StartGateways(
	ctx context.Context, c Cluster, callers []string, onced string, count int,
) ([]*localcluster.Process, error) {
	port, err := localcluster.FreePorts(1 + 2*count)
	if err != nil {
		return nil, err
	}
	service := localcluster.Address(port)

	var gateways []*localcluster.Process
	var addresses []string
	for i := range count {
		listen, admin := localcluster.Address(port+1+2*i), localcluster.Address(port+2+2*i)
		line := append(slices.Clone(c.CommandPrefix), onced, "gateway", "--listen", listen, "--admin-listen", admin,
			"--upstream", "http://"+service, "--namespace", c.Namespace)
		cmd := exec.Command(line[0], line[1:]...)
		cmd.Env = c.callerEnvironment(i)
		g, err := localcluster.StartLogged(filepath.Join(c.Dir, fmt.Sprintf("gateway-%s%d.log", l.prefix, i)), cmd)
		if err != nil {
			return nil, err
		}
		l.cleanups = append(l.cleanups, g.Kill)
		gateways = append(gateways, g)
		addresses = append(addresses, listen)
	}

	line := append(slices.Clone(callers), "--service", service, "--gateways", strings.Join(addresses, ","))
	if err := l.StartCallerPrograms(ctx, c, Program{Line: line, Clients: count}, 1); err != nil {
		return nil, err
	}
	l.programs[len(l.programs)-1].gateways = gateways
	return gateways, nil
}
