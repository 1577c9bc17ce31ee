package setup

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
)

type initFlags struct {
	dir, client, kubernetes string
	archiveEnv              string
	renew, secrets, encrypt bool
	newCA                   bool
	hosts                   []string
	replicas                int
}

func initCommand(a *cli.App) *cobra.Command {
	var flags initFlags
	cmd := &cobra.Command{
		Use:   "init NODE=HOST[:HTTPPORT[:PEERPORT]]...",
		Short: "Generate the certificates and configuration of a secure cluster",
		Long: `Generate the certificates and configuration of a secure cluster: one directory per
node, and one for the admin. HOST is the address at which clients and other nodes
reach the node. The default ports are 4747 (HTTP) and the next one (peers).

--archive-env turns on the archive from the first start. The file has ONCED_ARCHIVE and
the credentials for S3 (docs/run/backups.md). It is copied into --dir and into each node's
directory, also by a later onced node add.

The directory ca/ holds the certificate authority: back it up, and keep it off the
servers. Certificates expire after a year. --renew issues new ones for all nodes and
clients, and --client issues one for a new client. Copy new certificates over the old
ones: they are loaded within seconds, without a restart. --new-ca replaces the authority.
Your own CA can sign instead. Both are described in docs/security/certificates.md.

For the Helm chart, give --kubernetes instead of nodes. --secrets prints the
nodes' directories as Secrets; apply them again after --renew or onced node add.`,
		Example: `  onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  onced init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --archive-env archive.env
  onced init n1=127.0.0.1:4747 n2=127.0.0.1:4757 n3=127.0.0.1:4767
  onced init --client gateway-eu
  onced init --renew
  onced init --renew --host onced.example.com
  onced init --kubernetes onced
  onced init --secrets | kubectl apply -f -`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error { return runInit(a, cmd, flags, args) },
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&flags.dir, "dir", "onced-cluster", "output directory; created if it is missing")
	cmd.Flags().StringVar(&flags.archiveEnv, "archive-env", "", "file with the variables of the archive, which each node gets")
	cmd.Flags().BoolVar(&flags.encrypt, "encrypt", false, "encrypt stored responses from the first one, with a new key (see onced encryption)")
	cmd.Flags().BoolVar(&flags.renew, "renew", false, "renew the certificates of all nodes and clients in --dir")
	cmd.Flags().BoolVar(&flags.newCA, "new-ca", false,
		"replace the certificate authority in --dir by a new one for the same cluster")
	cmd.Flags().StringVar(&flags.client, "client", "", "issue a client certificate for this NAME")
	cmd.Flags().StringSliceVar(&flags.hosts, "host", nil, cli.HostUsage)
	cmd.Flags().StringVar(&flags.kubernetes, "kubernetes", "",
		"NAMESPACE[/RELEASE] of the Helm chart: the nodes are its pods; "+
			"with --renew, add their names to the certificates")
	cmd.Flags().IntVar(&flags.replicas, "replicas", 3, "number of pods, with --kubernetes")
	cmd.Flags().BoolVar(&flags.secrets, "secrets", false, "print a Kubernetes Secret for each node in --dir")
	return cmd
}

func runInit(a *cli.App, cmd *cobra.Command, flags initFlags, args []string) (err error) {
	f, hosts := clusterdir.Folder(flags.dir), flags.hosts
	if err := clusterdir.CheckHosts(hosts); err != nil {
		return err
	}

	var release clusterdir.Release
	pods := cmd.Flag("kubernetes").Changed
	if pods {
		if release, err = clusterdir.ParseRelease(flags.kubernetes); err != nil {
			return err
		}
		hosts = append(hosts, release.Hosts()...)
	}

	archives := cmd.Flag("archive-env").Changed
	switch {
	case archives && pods:
		return cli.UsageErrorf("--archive-env is not for pods: see docs/run/kubernetes.md#the-archive-and-backups")
	case archives && (flags.newCA || flags.secrets || flags.renew || flags.client != ""):
		return cli.UsageErrorf("--archive-env is for a new cluster; for one that exists, see docs/run/backups.md#turn-on-the-archive")
	case flags.newCA && (len(args) > 0 || len(hosts) > 0 || flags.renew || flags.client != "" || flags.secrets || flags.encrypt):
		return cli.UsageErrorf("--new-ca goes with no other flag than --dir: all must trust the new authority before it signs")
	case flags.encrypt && (flags.secrets || flags.renew || flags.client != ""):
		return cli.UsageErrorf("--encrypt is for a new cluster; for one that exists, see: onced encryption --help")
	case flags.secrets && (len(args) > 0 || len(hosts) > 0 || flags.renew || flags.client != ""):
		return cli.UsageErrorf("--secrets prints the nodes that are in --dir already, and goes with no other flag")
	case cmd.Flag("replicas").Changed && (!pods || flags.renew):
		return cli.UsageErrorf("--replicas is for a new cluster with --kubernetes")
	case pods && (len(args) > 0 || flags.client != ""):
		return cli.UsageErrorf("--kubernetes names the nodes itself: give neither nodes nor --client")
	case flags.client != "" && len(hosts) > 0:
		return cli.UsageErrorf("--host applies to nodes, and cannot be used with --client")
	case (flags.renew || flags.client != "") && len(args) > 0 || flags.renew && flags.client != "":
		return cli.UsageErrorf("give only one of: nodes for a new cluster, --renew, or --client")

	case flags.secrets:
		secrets, err := f.Secrets()
		if err == nil {
			_, err = fmt.Fprint(a.Stdout, secrets)
		}
		return err
	case flags.newCA:
		return initNewCA(a, f)
	case flags.renew:
		return renewCertificates(a, f, hosts)
	case flags.client != "":
		return initClientCertificate(a, f, flags.client)
	case pods:
		return initKubernetesCluster(a, f, release, flags.replicas, hosts, flags.encrypt)
	}

	nodes, err := clusterdir.ParseNodeAddresses(args)
	if err != nil {
		return err
	}
	var archiveEnv []byte
	if archives {
		if archiveEnv, err = readArchiveEnvFlag(flags.archiveEnv); err != nil {
			return err
		}
	}
	return initCluster(a, f, nodes, hosts, flags.encrypt, archiveEnv)
}

func initKubernetesCluster(a *cli.App, f clusterdir.Folder, r clusterdir.Release, replicas int, hosts []string, encrypt bool) error {
	nodes, err := r.NodeAddresses(replicas)
	if err != nil {
		return err
	}
	token := httpapi.NewSecret(fsm.RoleAdmin)
	made, err := f.Create(nodes, hosts, token, cli.HashSecretHex(token), encrypt, nil)
	if err != nil {
		return err
	}

	var helmFlag, makeSecret string
	if encrypt {
		helmFlag, makeSecret = encryptionSecretHelmAndKubectl(f, r)
	}
	_, err = fmt.Fprintf(a.Stdout, `made %s for cluster %s, certificates good until %s
  keep it safe: it has the admin's token, and signs the certificates of this cluster
next:
  helm install %s deploy/chart -n %s --create-namespace --set replicas=%d%s --set image=IMAGE
%s  onced init --secrets --dir %s | kubectl apply -f -
  kubectl -n %[5]s exec %[10]s -- onced bootstrap
`, f, made.Cluster, made.End.Format("2006-01-02"), r.Name, r.Namespace, replicas, helmFlag, makeSecret, f.ShellPath(), nodes[0].ID)
	if encrypt {
		printKeepKeyFileAdvice(a, f)
	}
	return err
}

func initCluster(a *cli.App, f clusterdir.Folder, nodes []clusterdir.NodeAddress, hosts []string, encrypt bool, archiveEnv []byte) error {
	token := httpapi.NewSecret(fsm.RoleAdmin)
	made, err := f.Create(nodes, hosts, token, cli.HashSecretHex(token), encrypt, archiveEnv)
	if err != nil {
		return err
	}
	folders := make([]string, len(nodes))
	for i, n := range nodes {
		folders[i] = n.ID + "/"
	}
	list := strings.Join(folders, " ")
	width := max(len(list), len("admin/"))
	_, err = fmt.Fprintf(a.Stdout, `made %s for cluster %s, certificates good until %s
  %-*s  one folder a machine: install it there as in docs/run/deploy.md, or run: onced server --config %s/onced.toml
  %-*s  for you, with the admin's token: . %s/admin/env.sh, and once all nodes run: onced bootstrap
  %-*s  signs certificates of this cluster: keep it off the servers
`, f, made.Cluster, made.End.Format("2006-01-02"), width, list, nodes[0].ID, width, "admin/", f.ShellPath(), width, "ca/")
	if encrypt {
		printKeepKeyFileAdvice(a, f)
	}
	return err
}

func initClientCertificate(a *cli.App, f clusterdir.Folder, name string) error {
	dir, err := f.AddClient(name)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.Stdout, `made %s
  copy it to where %s runs, and set there:
  ONCED_CA_FILE=%s/ca.crt ONCED_CLIENT_CERT=%[3]s/client.crt
  it needs no token, and may do what the credential of its name may:
  onced token add %[3]s --role write -n default
`, dir, name, name)
	return err
}

func initNewCA(a *cli.App, f clusterdir.Folder) error {
	former, err := f.NewAuthority()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.Stdout, `made a new authority in %s; the former one is in %s
  nobody trusts it yet: add its ca.crt to that of every caller and node, and only then run: onced init --renew
  see "Replace the CA" in docs/security/certificates.md
`, filepath.Join(string(f), "ca"), former)
	return err
}

func renewCertificates(a *cli.App, f clusterdir.Folder, hosts []string) error {
	renewed, end, err := f.Renew(hosts)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.Stdout, `new certificates for %s, good until %s
  copy each to where the old one is; no restart is needed. See "Renew the certificates" in docs/run/nodes.md
`, strings.Join(renewed, ", "), end.Format("2006-01-02"))
	return err
}
