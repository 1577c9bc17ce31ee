//go:build linux

package rig

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// Cluster is the control plane and the stand-ins. There is one for each process.
type Cluster struct {
	Dir    string // private and in memory
	logDir string
	log    *log.Logger
	api    *apiClient

	images imageCache

	mu           sync.Mutex
	pods         map[string]*pod // by uid
	podsStarted  int             // of pods ever started
	deadMachines map[string]bool // the machines that KillMachine has ended
}

// Start starts a cluster with so many machines, m1, m2 and so on, in three zones. It
// writes all logs to the folder logs, and points kubectl and helm at the cluster.
func Start(machines int, logs string) (*Cluster, error) {
	c := &Cluster{
		Dir:          os.Getenv(scratchVariable),
		logDir:       logs,
		pods:         map[string]*pod{},
		deadMachines: map[string]bool{},
		api:          newAPIClient(),
	}
	if c.Dir == "" {
		return nil, errors.New("rig: call Isolate first")
	}
	c.images.dir = filepath.Join(c.Dir, "images")

	if err := os.MkdirAll(logs, 0o755); err != nil {
		return nil, err
	}
	own, err := os.Create(filepath.Join(logs, "kubelet.log"))
	if err != nil {
		return nil, err
	}
	c.log = log.New(own, "", log.Ltime|log.Lmicroseconds)

	for _, step := range []func() error{
		c.configure, c.startControlPlane, c.serveRegistry, c.serveStreams, c.serveDNS, c.addStorageClass,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	for i := range machines {
		if err := c.AddMachine(fmt.Sprintf("m%d", i+1), fmt.Sprintf("zone-%d", i%3)); err != nil {
			return nil, err
		}
	}

	watchObjects(c, "/api/v1/persistentvolumeclaims", c.provisionVolume)
	watchObjects(c, "/api/v1/secrets", c.onSecretChange)
	watchObjects(c, "/api/v1/pods", c.onPodChange)
	return c, nil
}

// configure writes the files of the control plane, and sets this process's environment.
func (c *Cluster) configure() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return err
	}

	for name, content := range map[string]string{
		"accounts.key": string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})),
		"tokens.csv":   c.api.token + ",admin,1,system:masters\n",
		"kubeconfig": `{apiVersion: v1, kind: Config, current-context: rig, contexts: [{name: rig, context: {cluster: rig, user: rig}}],
clusters: [{name: rig, cluster: {server: "` + apiServer + `", insecure-skip-tls-verify: true}}], users: [{name: rig, user: {token: ` + c.api.token + `}}]}`,
		"admission.yaml": `{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{name: PodSecurity, configuration:
{apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: restricted, warn: restricted}}}]}`,
	} {
		// The comment keeps readers from taking the file for JSON.
		if strings.HasPrefix(content, "{") {
			content = "# YAML\n" + content
		}
		if err := os.WriteFile(filepath.Join(c.Dir, name), []byte(content), 0o600); err != nil {
			return err
		}
	}

	for _, name := range []string{"KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME", "DOCKER_CONFIG"} {
		err = errors.Join(err, os.Setenv(name, filepath.Join(c.Dir, strings.ToLower(name))))
	}
	return errors.Join(err, os.Setenv("KUBECONFIG", filepath.Join(c.Dir, "kubeconfig")))
}

func (c *Cluster) startControlPlane() error {
	err := errors.Join(
		c.startDaemon(`etcd --data-dir etcd --heartbeat-interval 500 --election-timeout 5000
			--listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380`),
		c.startDaemon(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certificates --token-auth-file tokens.csv
			--bind-address `+HostIP+` --advertise-address `+HostIP+` --service-cluster-ip-range `+serviceRange+`
			--service-account-key-file accounts.key --service-account-signing-key-file accounts.key --service-account-issuer rig
			--admission-control-config-file admission.yaml --disable-admission-plugins ServiceAccount,TaintNodesByCondition
			--kubelet-preferred-address-types InternalIP --enable-priority-and-fairness=false`),
	)
	if err != nil {
		return err
	}

	for began := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		err = errors.Join(c.api.call("GET", "/readyz", nil, nil),
			c.api.call("GET", "/api/v1/namespaces/default", nil, nil))
		if err == nil {
			break
		}
		if time.Since(began) > 10*time.Minute {
			return fmt.Errorf("the API server does not start, see %s: %w", c.logDir, err)
		}
	}

	return errors.Join(
		c.startDaemon(`kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --flex-volume-plugin-dir flex --pvclaimbinder-sync-period 2s
			--controllers statefulset,deployment,replicaset,job,cronjob,endpointslice,disruption,persistentvolume-binder,pvc-protection,garbagecollector,podgc,namespace`),
		c.startDaemon(`kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0`),
		// The zeros keep it from changing settings that the whole machine shares.
		c.startDaemon(`kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --hostname-override m1 --oom-score-adj 0
			--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0`),
	)
}

// startDaemon starts a program that must run as long as this process, and ends with it.
func (c *Cluster) startDaemon(line string) error {
	args := strings.Fields(line)
	out, err := os.Create(filepath.Join(c.logDir, args[0]+".log"))
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.Dir, out, out
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { log.Fatalf("rig: %s has ended (%v), see %s", args[0], cmd.Wait(), out.Name()) }()
	return nil
}

// AddMachine adds a machine to a zone.
func (c *Cluster) AddMachine(name, zone string) error {
	capacity := jsonObject{"cpu": "8", "memory": "32Gi", "pods": "100"}
	return c.api.call("POST", "/api/v1/nodes", jsonObject{
		"metadata": jsonObject{
			"name":   name,
			"labels": jsonObject{"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone},
		},
		"status": jsonObject{
			"capacity": capacity, "allocatable": capacity,
			"conditions":      []jsonObject{{"type": "Ready", "status": "True"}},
			"addresses":       []jsonObject{{"type": "InternalIP", "address": HostIP}},
			"daemonEndpoints": jsonObject{"kubeletEndpoint": jsonObject{"Port": kubeletPort}},
		},
	}, nil)
}
