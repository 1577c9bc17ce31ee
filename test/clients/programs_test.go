//go:build clients

package race

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/onced/onced/client"
)

// newGoClient returns the Go client of the cluster.
func (c *proxiedCluster) newGoClient() (*client.Client, error) {
	return client.New(client.WithEndpoints(c.endpoints...), client.WithCAFile(c.CAFile), client.WithToken(c.Token), client.WithoutDiscovery())
}

// commandWithClusterEnv returns a program that finds the cluster in its environment.
func (c *proxiedCluster) commandWithClusterEnv(program []string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), program[0], program[1:]...)
	cmd.Env = append(os.Environ(), "PYTHONPATH=../../clients/python",
		"ONCED_ENDPOINTS="+strings.Join(c.endpoints, ","), "ONCED_CA_FILE="+c.CAFile, "ONCED_TOKEN="+c.Token)
	return cmd
}

// compileJavaProgram compiles a class of this folder, and returns the command that runs it.
func compileJavaProgram(t *testing.T, class string) []string {
	dir := t.TempDir()
	if out, err := exec.Command("javac", "-encoding", "UTF-8", "-Xlint:all", "-Werror", "-d", dir, class+".java").CombinedOutput(); err != nil {
		t.Fatalf("javac: %v; CLASSPATH must be what scripts/check/java.sh classpath prints\n%s", err, out)
	}
	return []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", dir + ":" + os.Getenv("CLASSPATH"), class}
}
