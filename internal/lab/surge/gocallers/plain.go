package gocallers

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"
	"time"
)

// The limits of a plain service.
const (
	plainThreads = 200             // calls in progress; it turns further ones away
	plainTimeout = 2 * time.Second // of a try, with its handshake
	plainTries   = 3               // each at the next node

	carefulReserves  = 8 // in progress
	carefulCommitFor = 30 * time.Second
)

// plainService calls the HTTP API without a client library: it has no batches, no window and no
// retry budget, renews no lease, and abandons no claim.
type plainService struct {
	nodes    []*connectionPool
	path     string // of the namespace
	token    string
	timeout  time.Duration
	lastNode atomic.Int64 // the node that responded last
	threads  chan struct{}
	reserves chan struct{} // nil unless the service is careful
}

// responseBody has what a service reads in the body of a response.
type responseBody struct {
	Code   string
	Token  string
	Record struct{ Response string }
}

// plainCallers returns services that begin with different nodes. A careful one has few reserves
// in progress, and repeats a commit for long.
func (p *program) plainCallers(count int, careful bool) (callers []caller, err error) {
	endpoints, err := endpointsFromEnv()
	if err != nil {
		return nil, err
	}
	trust, err := loadRootCAs(os.Getenv("ONCED_CA_FILE"))
	if err != nil {
		return nil, err
	}
	for i := range count {
		s, err := newPlainService(endpoints, trust, careful)
		if err != nil {
			return nil, err
		}
		s.lastNode.Store(int64(i % len(endpoints)))
		callers = append(callers, func(c callParameters) (string, error) {
			return s.runGuarded(c, func() string { return p.reportRunAndSleep(c) })
		})
	}
	return callers, nil
}

func loadRootCAs(file string) (*x509.CertPool, error) {
	roots := x509.NewCertPool()
	if file == "" {
		return roots, nil
	}
	pem, err := os.ReadFile(file)
	roots.AppendCertsFromPEM(pem)
	return roots, err
}

func newPlainService(endpoints []string, trust *x509.CertPool, careful bool) (*plainService, error) {
	s := &plainService{
		path: "/v1/namespaces/" + os.Getenv("SURGE_NAMESPACE"), token: os.Getenv("ONCED_TOKEN"),
		timeout: plainTimeout, threads: make(chan struct{}, plainThreads),
	}
	if careful {
		s.reserves = make(chan struct{}, carefulReserves)
	}
	for _, endpoint := range endpoints {
		at, err := url.Parse(endpoint)
		if err != nil {
			return nil, err
		}
		node := &connectionPool{address: at.Host}
		if at.Scheme == "https" {
			// X25519 is what OpenSSL 3.0 and Java 21 choose.
			node.tls = &tls.Config{RootCAs: trust, ServerName: at.Hostname(), CurvePreferences: []tls.CurveID{tls.X25519}}
		}
		s.nodes = append(s.nodes, node)
	}
	return s, nil
}

// runGuarded reserves the key, runs the work if it gets the key, and commits.
func (s *plainService) runGuarded(c callParameters, work func() string) (string, error) {
	select {
	case s.threads <- struct{}{}:
		defer func() { <-s.threads }()
	default:
		return "", errors.New("no thread is free")
	}

	status, got, err := s.reserve(c)
	switch {
	case err != nil:
		return "", fmt.Errorf("reserve: %w", err)
	case status == http.StatusOK:
		return got.Record.Response, nil
	case got.Code == "idempotency_in_flight":
		return "", errInFlight
	case status != http.StatusCreated:
		return "", fmt.Errorf("reserve: %d %s", status, got.Code)
	}

	result := work()
	if err := s.commit(c.key, got.Token, result); err != nil {
		return "", fmt.Errorf("commit: %w", err)
	}
	return result, nil
}

func (s *plainService) reserve(c callParameters) (int, responseBody, error) {
	if s.reserves != nil {
		select {
		case s.reserves <- struct{}{}:
			defer func() { <-s.reserves }()
		case <-time.After(s.timeout):
			return 0, responseBody{}, errors.New("too many are in progress")
		}
	}
	fields := map[string]string{"key": c.key, "operation": "order", "attemptId": rand.Text()}
	if c.wait > 0 {
		fields["wait"] = c.wait.String()
	}
	return s.postWithFailover("/reserve", fields, s.timeout+c.wait)
}

func (s *plainService) commit(key, token, result string) error {
	fields := map[string]string{"key": key, "token": token, "response": result}
	giveUp := time.Now().Add(carefulCommitFor)
	status, got, err := s.postWithFailover("/commit", fields, s.timeout)
	for err != nil && s.reserves != nil && time.Now().Before(giveUp) {
		time.Sleep(mathrand.N(time.Second))
		status, got, err = s.postWithFailover("/commit", fields, s.timeout)
	}
	if err == nil && status != http.StatusOK {
		return fmt.Errorf("%d %s", status, got.Code)
	}
	return err
}

// postWithFailover tries one node after the other without a pause, until one responds with a status below 500.
func (s *plainService) postWithFailover(
	route string, fields map[string]string, timeout time.Duration,
) (status int, got responseBody, err error) {
	body, err := json.Marshal(fields)
	if err != nil {
		return 0, got, err
	}
	first := int(s.lastNode.Load())
	for try := range plainTries {
		node := (first + try) % len(s.nodes)
		status, got, err = s.postToNode(s.nodes[node], route, body, timeout)
		if err == nil {
			s.lastNode.Store(int64(node))
			break
		}
	}
	return status, got, err
}

func (s *plainService) postToNode(
	node *connectionPool, route string, body []byte, timeout time.Duration,
) (status int, got responseBody, err error) {
	const form = "POST %s%s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\n" +
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	request := fmt.Appendf(nil, form, s.path, route, node.address, s.token, len(body), body)
	res, err := node.send(request, time.Now().Add(timeout))
	if failure, ok := errors.AsType[*net.OpError](err); ok {
		err = failure.Err // without the ports, so that equal errors are counted together
	}
	if err != nil {
		return 0, got, err
	}
	err = json.Unmarshal(res.body, &got)
	if res.status >= http.StatusInternalServerError {
		err = fmt.Errorf("%d %s", res.status, got.Code)
	}
	return res.status, got, err
}
