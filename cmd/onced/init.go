package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/clusterdir"
)

func (a *app) initCommand() *cobra.Command {
	var (
		dir    string
		renew  bool
		client string
		hosts  []string
	)
	cmd := &cobra.Command{
		Use:   "init NODE=HOST[:HTTPPORT[:PEERPORT]]...",
		Short: "Make the certificates and settings of a secure cluster",
		Long: `Make the certificates and settings of a secure cluster: one folder a machine,
and one for whoever looks after the cluster. HOST is where callers and the other
nodes reach the node. Ports are 4747 and the one after it unless they are given.

The folder ca/ can make certificates that every node trusts: keep it off the
servers, and keep it. --renew makes new certificates for all nodes and clients
before the old ones end, after a year; --client makes one for a caller. Copied
to where the old ones are, new certificates are in use within seconds, without a
restart.`,
		Example: `  onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  onced init n1=127.0.0.1:4747 n2=127.0.0.1:4757 n3=127.0.0.1:4767
  onced init --client gateway-eu
  onced init --renew
  onced init --renew --host onced.example.com`,
		Args: cobra.ArbitraryArgs,
		RunE: func(_ *cobra.Command, args []string) error {
			f := clusterdir.Folder(dir)
			if err := clusterdir.CheckHosts(hosts); err != nil {
				return err
			}
			switch {
			case client != "" && len(hosts) > 0:
				return usagef("--host is for nodes: nobody connects to a client")
			case (renew || client != "") && len(args) > 0 || renew && client != "":
				return usagef("one thing at a time: nodes for a new cluster, --renew, or --client")
			case renew:
				return a.initRenew(f, hosts)
			case client != "":
				return a.initClient(f, client)
			}
			nodes, err := clusterdir.ParsePlaces(args)
			if err != nil {
				return err
			}
			return a.initCluster(f, nodes, hosts)
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&dir, "dir", "onced-cluster", "folder of the cluster's folders; it is made")
	cmd.Flags().BoolVar(&renew, "renew", false, "make new certificates for all nodes and clients in --dir")
	cmd.Flags().StringVar(&client, "client", "", "NAME of a caller to make a certificate for")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, hostUsage)
	return cmd
}

func (a *app) initCluster(f clusterdir.Folder, nodes []clusterdir.Place, hosts []string) error {
	token := httpapi.NewSecret(fsm.RoleAdmin)
	made, err := f.Create(nodes, hosts, token, hashText(token))
	if err != nil {
		return err
	}
	folders := make([]string, len(nodes))
	for i, n := range nodes {
		folders[i] = n.ID + "/"
	}
	list := strings.Join(folders, " ")
	width := max(len(list), len("admin/"))
	_, err = fmt.Fprintf(a.stdout, `made %s for cluster %s, certificates good until %s
  %-*s  one folder a machine: copy it there, then: onced server --config %s/onced.toml
  %-*s  for you, with the admin's token: . %s/admin/env.sh, then: onced node ls
  %-*s  signs certificates of this cluster: keep it off the servers
`, f, made.Cluster, made.End.Format("2006-01-02"), width, list, nodes[0].ID, width, "admin/", f.Shell(), width, "ca/")
	return err
}

func (a *app) initClient(f clusterdir.Folder, name string) error {
	dir, err := f.AddClient(name)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.stdout, `made %s
  copy it to where %s runs, and set there:
  ONCED_CA_FILE=%s/ca.crt ONCED_CLIENT_CERT=%[3]s/client.crt
  it needs no token, and may do what the credential of its name may:
  onced token add %[3]s --role write -n default
`, dir, name, name)
	return err
}

func (a *app) initRenew(f clusterdir.Folder, hosts []string) error {
	renewed, end, err := f.Renew(hosts)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.stdout, `new certificates for %s, good until %s
  copy each to where the old one is; no restart is needed
`, strings.Join(renewed, ", "), end.Format("2006-01-02"))
	return err
}

const hostUsage = "more names that callers reach the nodes under, as that of a load balancer"
