package main

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

// gateway is a running gateway. Requests without a key pass through it.
type gateway struct {
	cmd        *exec.Cmd
	url, admin string
}

var addresses = regexp.MustCompile(`gateway on (\S+), admin on (\S+): `)

func startGateway(binary, upstream, endpoints string) (*gateway, error) {
	cmd := exec.Command(binary, "gateway", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--upstream", upstream,
		"--endpoints", endpoints, "--key-required", "false", "--drain-delay", "0s", "--log-level", "error")
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	g := &gateway{cmd: cmd}
	line, _ := bufio.NewReader(out).ReadString('\n')
	m := addresses.FindStringSubmatch(line)
	if m == nil {
		g.stop()
		return nil, fmt.Errorf("the gateway of %s did not start: %q", binary, line)
	}
	g.url, g.admin = "http://"+m[1], "http://"+m[2]
	return g, nil
}

func (g *gateway) stop() {
	_ = g.cmd.Process.Signal(syscall.SIGTERM)
	_ = g.cmd.Wait()
}

// processorTime returns the user and system time of the gateway so far, in seconds.
func (g *gateway) processorTime() (float64, error) {
	res, err := http.Get(g.admin + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), "process_cpu_seconds_total "); ok {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, errors.New("the gateway does not report its processor time on this system")
}
