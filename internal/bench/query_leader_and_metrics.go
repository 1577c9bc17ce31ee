package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/internal/timeouts"
)

// ErrNoResponse means that none of the endpoints responded.
var ErrNoResponse = errors.New("no node of onced answered")

// queryTimeout limits one question to one endpoint.
const queryTimeout = 3 * time.Second

func getWithAPIToken(ctx context.Context, certificates *pki.Source, token, url string) (http.Header, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(queryTimeout))
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, nil, err
	}
	req.Close = true
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}

	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	if certificates != nil {
		t := http.DefaultTransport.(*http.Transport).Clone()
		certificates.Use(t, &net.Dialer{})
		client.Transport = t
	}

	res, err := client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, 16<<20))
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s returned %d", url, res.StatusCode)
	}
	return res.Header, b, err
}

// Leader returns the endpoints, with the leader's first. If the leader is none of
// them, it adds the leader's address as the nodes know it. token may be empty. The
// error wraps ErrNoResponse if no endpoint responds. certificates are for https://;
// nil: the system's.
func Leader(ctx context.Context, certificates *pki.Source, token string, endpoints []string) ([]string, error) {
	leader, address := "", ""
	responded := false
	var cause error
	nodes := map[string]string{} // node id: endpoint
	for _, e := range endpoints {
		header, body, err := getWithAPIToken(ctx, certificates, token, e+"/v1/cluster")
		var status idem.ClusterStatus
		if err == nil {
			err = json.Unmarshal(body, &status)
		}
		if err != nil {
			cause = err
			continue
		}

		responded = true
		if id := header.Get("Onced-Node"); id != "" {
			nodes[id] = e
		}
		if status.Leader == nil || leader != "" {
			continue
		}
		leader = *status.Leader
		for _, n := range status.Nodes {
			if n.ID == leader {
				address = n.HTTPAddress
			}
		}
	}

	if !responded {
		return nil, fmt.Errorf("%w: %w", ErrNoResponse, cause)
	}

	if e, ok := nodes[leader]; ok {
		address = e
	}
	if address == "" {
		return nil, errors.New("the cluster has no leader now")
	}
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	others := slices.DeleteFunc(slices.Clone(endpoints), func(e string) bool { return e == address })
	return append([]string{address}, others...), nil
}

// CheckAnyResponds asks every endpoint whether it responds. The error wraps ErrNoResponse if
// none does.
func CheckAnyResponds(ctx context.Context, certificates *pki.Source, endpoints []string) error {
	var cause error
	for _, e := range endpoints {
		header, _, err := getWithAPIToken(ctx, certificates, "", e+"/healthz")
		if err == nil && header.Get("Onced-Node") != "" {
			return nil
		}
		cause = cmp.Or(err, fmt.Errorf("the response of %s has no header Onced-Node", e))
	}
	return fmt.Errorf("%w: %w", ErrNoResponse, cause)
}

// processMetrics are the values that one process reports on /metrics.
type processMetrics struct {
	cpu     time.Duration
	started float64 // seconds since 1970
	mallocs float64
}

// CPUOfServers returns a function for Load.CPU: the processor time that all
// processes behind the endpoints have used since they began, from their /metrics.
// Several endpoints of one process, as in onced dev, count once. It returns an
// error if one endpoint does not report it.
func CPUOfServers(certificates *pki.Source, token string, endpoints []string) func() (time.Duration, error) {
	var processes []string // one endpoint for each
	return func() (sum time.Duration, err error) {
		if processes == nil {
			if processes, err = oneEndpointPerProcess(certificates, token, endpoints); err != nil {
				return 0, err
			}
		}
		for _, e := range processes {
			f, err := scrapeProcessMetrics(certificates, token, e)
			if err != nil {
				return 0, err
			}
			sum += f.cpu
		}
		return sum, nil
	}
}

// oneEndpointPerProcess drops endpoints that belong to the same process as another one.
// That is so if they started in the same tick, and the values of the one lie
// between two readings of the other, before and after it.
func oneEndpointPerProcess(certificates *pki.Source, token string, endpoints []string) (processes []string, err error) {
	for _, e := range endpoints {
		same := false
		for _, p := range processes {
			var f [3]processMetrics
			for i, from := range []string{p, e, p} {
				if f[i], err = scrapeProcessMetrics(certificates, token, from); err != nil {
					return nil, err
				}
			}
			same = same || f[0].started == f[1].started &&
				f[0].mallocs <= f[1].mallocs && f[1].mallocs <= f[2].mallocs && f[0].cpu <= f[1].cpu && f[1].cpu <= f[2].cpu
		}
		if !same {
			processes = append(processes, e)
		}
	}
	return processes, nil
}

func scrapeProcessMetrics(certificates *pki.Source, token, endpoint string) (metrics processMetrics, err error) {
	_, body, err := getWithAPIToken(context.Background(), certificates, token, endpoint+"/metrics")
	if err != nil {
		return metrics, err
	}

	cpu := math.NaN()
	lines := bufio.NewScanner(strings.NewReader(string(body)))
	lines.Buffer(nil, len(body)+1)
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), " ")
		var to *float64
		switch name {
		case "process_cpu_seconds_total":
			to = &cpu
		case "process_start_time_seconds":
			to = &metrics.started
		case "go_memstats_mallocs_total":
			to = &metrics.mallocs
		default:
			continue
		}
		if *to, err = strconv.ParseFloat(strings.TrimSpace(value), 64); err != nil {
			return metrics, err
		}
	}

	if math.IsNaN(cpu) {
		return metrics, fmt.Errorf("%s/metrics does not tell the processor time", endpoint)
	}
	metrics.cpu = time.Duration(cpu * float64(time.Second))
	return metrics, nil
}
