package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

type composeService struct {
	Environment    map[string]string
	Ports, Volumes []string
	Healthcheck    struct{ Test []string }
}

// Processes with the environment and the volumes of the Compose file form a cluster, and
// its health check follows the majority. No container engine is involved.
func TestComposeFileFormsAHealthyCluster(t *testing.T) {
	t.Parallel()
	var file struct{ Services map[string]composeService }
	text, err := os.ReadFile("../../deploy/compose/docker-compose.yml")
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil || len(file.Services) != 3 {
		t.Fatalf("reading the Compose file: got %d services, %v, want 3", len(file.Services), err)
	}

	onced := nodetest.BuildOnced(t)
	plan, err := localcluster.FreePlan(filepath.Join(t.TempDir(), "cluster"), 3)
	if err == nil {
		err = plan.Secure(onced)
	}
	if err != nil {
		t.Fatal(err)
	}

	var procs []*nodetest.Process
	var checks [][]string
	for _, n := range plan.Nodes {
		service := file.Services[n.ID]
		if len(service.Ports) != 1 || !strings.HasPrefix(service.Ports[0], "127.0.0.1:") || !strings.HasSuffix(service.Ports[0], ":4747") {
			t.Errorf("%s publishes %v, and not just its API on loopback", n.ID, service.Ports)
		}

		folder, mountPoint, _ := strings.Cut(strings.TrimPrefix(service.Volumes[0], "${ONCED_CLUSTER_DIR:-./onced-cluster}"), ":")
		here := strings.NewReplacer(mountPoint+"/", plan.Dir+folder+"/", "127.0.0.1:4747", n.HTTP)
		env := []string{nodetest.LongRaftTimeoutsEnv}
		for name, value := range service.Environment {
			env = append(env, name+"="+here.Replace(value))
		}
		if !slices.Contains(env, "ONCED_ENDPOINTS=https://"+n.HTTP) {
			t.Fatalf("the health check of %s would ask another address: %v", n.ID, env)
		}

		procs = append(procs, nodetest.StartProgram(t, "env", slices.Concat(env, []string{onced, "server"})...))
		checks = append(checks, slices.Concat(env, []string{onced}, service.Healthcheck.Test[2:])) // after CMD and onced
	}

	healthy := func(i int) bool {
		check := exec.Command("env", checks[i]...)
		check.Env = localcluster.CleanEnvironment()
		return check.Run() == nil
	}
	nodetest.Eventually(t, "all three are healthy", func() bool { return healthy(0) && healthy(1) && healthy(2) })

	procs[1].Kill()
	procs[2].Kill()
	nodetest.Eventually(t, "a node without a majority is not healthy", func() bool { return !healthy(0) })
}
