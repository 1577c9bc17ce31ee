package clusterdir

import (
	"encoding/base64"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/textfile"
)

// Release is an installation of the Helm chart. Its pods are NAME-0, NAME-1 and so on,
// behind the Services NAME and NAME-nodes.
type Release struct {
	Name, Namespace string
}

var (
	namespacePattern  = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	releasePattern    = regexp.MustCompile(`^[a-z]([a-z0-9-]{0,43}[a-z0-9])?$`)
	secretPattern     = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$`)
	podAddressPattern = regexp.MustCompile(`^[^.]+\.[^.]+-nodes\.([a-z0-9-]+)\.svc[.:]`)
)

// ParseRelease parses NAMESPACE[/RELEASE].
func ParseRelease(arg string) (Release, error) {
	namespace, name, named := strings.Cut(arg, "/")
	if !named {
		name = "onced"
	}
	switch {
	case !namespacePattern.MatchString(namespace):
		return Release{}, invalidArgumentf("--kubernetes: %q is not a namespace: use up to 63 of a-z 0-9 -", namespace)
	case !releasePattern.MatchString(name):
		return Release{}, invalidArgumentf(
			"--kubernetes: %q is not a release name: use up to 45 of a-z 0-9 -, beginning with a letter", name)
	}
	return Release{name, namespace}, nil
}

// NodeAddresses returns the address of each replica. Their hosts end in .svc, which pods resolve
// in every namespace and under every cluster domain.
func (r Release) NodeAddresses(replicas int) ([]NodeAddress, error) {
	if replicas < 1 || replicas > 7 || replicas%2 == 0 {
		return nil, invalidArgumentf("--replicas %d: use 1, 3, 5 or 7", replicas)
	}
	nodes := make([]NodeAddress, replicas)
	for i := range nodes {
		id := fmt.Sprintf("%s-%d", r.Name, i)
		nodes[i] = NodeAddress{ID: id, Host: id + "." + r.podDomain(), HTTP: netaddr.DefaultPort, Peer: netaddr.DefaultPort + 1}
	}
	return nodes, nil
}

// IsPod reports whether a has the host name of one of the chart's pods.
func (a NodeAddress) IsPod() bool { return podAddressPattern.MatchString(a.At(a.HTTP)) }

func (r Release) podDomain() string { return r.Name + "-nodes." + r.Namespace + ".svc" }

// Hosts returns the names that all nodes' certificates need. The pods' names are
// wildcards, so that nodes that are added later inherit them.
func (r Release) Hosts() []string {
	service, pods := r.Name+"."+r.Namespace+".svc", "*."+r.podDomain()
	return []string{r.Name, service, service + ".cluster.local", pods, pods + ".cluster.local"}
}

// Secrets returns a Kubernetes Secret for each node in the folder, as YAML. If a node's
// host names a namespace, so does its Secret: it cannot be applied to another cluster's.
func (f Folder) Secrets() (string, error) {
	entries, _ := os.ReadDir(string(f))
	var all strings.Builder
	for _, e := range entries {
		dir := filepath.Join(string(f), e.Name())
		if _, err := os.Stat(filepath.Join(dir, "onced.toml")); err != nil {
			continue
		}
		secret, err := renderNodeSecret(dir)
		if err != nil {
			return "", err
		}
		all.WriteString(secret)
	}
	if all.Len() == 0 {
		return "", &Error{
			Missing,
			fmt.Sprintf("there is no node in %s", f),
			"make the nodes with onced init --kubernetes NAMESPACE, or name their folder with --dir",
		}
	}
	return all.String(), nil
}

// filesForNodeSecret returns the files that go into the Secret of a node. A certificate that onced
// has not signed comes in a Secret of its own.
func filesForNodeSecret(dir string) []string {
	for _, file := range []string{"tls/node.crt", "tls/node.key"} {
		if _, err := os.Lstat(filepath.Join(dir, file)); err == nil {
			return []string{"onced.toml", "tls/ca.crt", "tls/node.crt", "tls/node.key"}
		}
	}
	return []string{"onced.toml"}
}

func renderNodeSecret(dir string) (string, error) {
	name := filepath.Base(dir)
	if !secretPattern.MatchString(name) {
		return "", invalidArgumentf("%s cannot be the name of a Secret: a node on Kubernetes has the name of its pod", dir)
	}
	var settings struct {
		Advertise string `toml:"http-advertise"`
	}
	data := ""
	for _, file := range filesForNodeSecret(dir) {
		content, err := textfile.Read(filepath.Join(dir, file))
		if err == nil && file == "onced.toml" {
			err = toml.Unmarshal(content, &settings)
		}
		if err != nil {
			return "", newFailedError(fmt.Errorf("%s of %s: %w", file, dir, err))
		}
		data += fmt.Sprintf("  %s: %s\n", path.Base(file), base64.StdEncoding.EncodeToString(content))
	}
	namespace := ""
	if m := podAddressPattern.FindStringSubmatch(settings.Advertise); m != nil {
		namespace = fmt.Sprintf("  namespace: %q\n", m[1])
	}
	return fmt.Sprintf("---\napiVersion: v1\nkind: Secret\nmetadata:\n  name: %q\n%sdata:\n%s", name, namespace, data), nil
}
