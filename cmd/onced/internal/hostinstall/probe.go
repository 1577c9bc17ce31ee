package hostinstall

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/internal/sleep"
)

// The limits of the waits.
const (
	probeLimit = 5 * time.Second
	liveLimit  = 2 * time.Minute  // a first start asks the archive for an earlier cluster
	readyLimit = 10 * time.Minute // a node may have to fetch a snapshot
	// A gateway that was ready gets this long to be ready again. A cluster can pause for as long when its leader fails.
	goBackLimit = 20 * time.Second
	// A reload waits up to 3 s for a cluster that is down.
	reloadLimit = 30 * time.Second
	// The leader needs a moment to see that the node of the previous host is back.
	stopCheckLimit = 5 * time.Second
)

const progressInterval = 15 * time.Second

// onlyDrainedPattern matches the reason of a node that passes all other checks, and stays unready until an operator says so.
var onlyDrainedPattern = regexp.MustCompile(`^staying: the node is drained[^;]*$`)

// probeService sends a GET to the service on this host, through no proxy. It returns the body of a response with 200.
func probeService(ctx context.Context, s *Settings, path string) (string, error) {
	host, port, _ := net.SplitHostPort(s.ProbeAddress)
	if host == "" || netaddr.IsUnspecified(host) {
		host = "127.0.0.1"
	}
	scheme, transport := "http://", &http.Transport{DisableKeepAlives: true}
	if s.certificates != nil {
		scheme, transport.TLSClientConfig = "https://", newOwnNodeTLSConfig(s.certificates)
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+net.JoinHostPort(host, port)+path, nil)
	if err != nil {
		return "", err
	}
	response, err := (&http.Client{Transport: transport, Timeout: probeLimit}).Do(request)
	if err != nil {
		return "", fmt.Errorf("no response: %w", errors.Unwrap(err))
	}
	defer response.Body.Close()

	body, err := io.ReadAll(io.LimitReader(response.Body, 16<<20))
	if err != nil || response.StatusCode == http.StatusOK {
		return string(body), err
	}
	var problem struct {
		Reason string `json:"reason"`
		Detail string `json:"detail"`
	}
	_ = json.Unmarshal(body, &problem) // a gateway responds with plain text
	if onlyDrainedPattern.MatchString(problem.Reason) {
		return string(body), nil
	}
	return "", errors.New(cmp.Or(problem.Reason, problem.Detail, strings.TrimSpace(string(body)), response.Status))
}

// newOwnNodeTLSConfig shows the node's own certificate, which counts as an admin's API token. It recognises the
// node as its peers do, by the name in its certificate, because the local address need not be in it.
func newOwnNodeTLSConfig(own *pki.Loaded) *tls.Config {
	return &tls.Config{
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own.Cert, nil },
		NextProtos:           []string{"http/1.1", pki.OperatorProtocol},
		InsecureSkipVerify:   true,
		VerifyConnection: func(state tls.ConnectionState) error {
			name, err := own.Verify(state.PeerCertificates, x509.ExtKeyUsageServerAuth, time.Now())
			if err == nil && name != own.Name {
				err = fmt.Errorf("%v responds in the place of %v", name, own.Name)
			}
			return err
		},
	}
}

func retryUntil(ctx context.Context, limit time.Duration, try func() error) error {
	_, err := backoff.Retry(ctx, func() (any, error) { return nil, try() },
		backoff.WithBackOff(backoff.NewConstantBackOff(250*time.Millisecond)), backoff.WithMaxElapsedTime(limit))
	return err
}

// checkClusterCanSpareNode makes the call of onced check stop.
func checkClusterCanSpareNode(ctx context.Context, s *Settings) error {
	err := retryUntil(ctx, stopCheckLimit, func() error {
		_, err := probeService(ctx, s, "/v1/cluster/maintenance?"+url.Values{"node": {s.NodeID}}.Encode())
		return err
	})
	if err == nil || ctx.Err() != nil {
		return err
	}
	return newRefusal("bring the other nodes back first. For a single node, or a cluster that is down anyway, use --allow-downtime",
		"the cluster may grant no keys while %s restarts: %v", s.NodeID, err)
}

// unsafeReloadWarning matches the changes that a gateway of 0.9.0 applies with a warning, and that its log does not show beforehand.
var unsafeReloadWarning = regexp.MustCompile(`key changes from|preserve-host changes|action-header is no longer set`)

// reloadRunningGateway lets a gateway without an accepted file compare its file with its routes.
func reloadRunningGateway(ctx context.Context, warnings io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, reloadLimit)
	defer cancel()

	result, err := gatewayserver.Reload(ctx, gatewayReloadSocket)
	switch refusal, warning := result.Refusal, result.Warning; {
	case err != nil:
		return newRefusal("undo each edit of a namespace, a key or the lineage that the gateway does not use yet, or retries can run again. "+
			"Then run systemctl restart onced-gateway, and this command again",
			"/etc/onced-gateway/gateway.toml has changed since the gateway started, and this gateway cannot compare it with its routes: %v", err)
	case refusal != "":
		return newRefusal(undoEditHint+routeOverrideHint, "the gateway refuses /etc/onced-gateway/gateway.toml: %s", refusal)
	case unsafeReloadWarning.MatchString(warning):
		return fmt.Errorf("the gateway has applied an edit under which retries can run again: %s. Unless that is meant, "+
			"%sThen run at once: systemctl reload onced-gateway", warning, undoEditHint)
	case warning != "":
		fmt.Fprintln(warnings, "warning:", warning)
	}
	return nil
}

// applyByReload makes the running gateway use its installed files, of which it reads the changed ones again by itself.
func (r stepRunner) applyByReload(ctx context.Context, changed []string) error {
	if slices.ContainsFunc(changed, func(name string) bool { return name != Gateway.settingsFileName() }) {
		if err := sleep.For(ctx, apicall.TokenReloadInterval); err != nil { // or the routes are checked with the former API token
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, reloadLimit)
	defer cancel()

	result, err := gatewayserver.Reload(ctx, gatewayReloadSocket)
	switch {
	case err != nil:
		return err
	case result.Refusal != "":
		return fmt.Errorf("%w: %s", errServesEarlierFile, strings.TrimSuffix(result.Refusal+"; "+result.Hint, "; "))
	case result.Warning != "":
		fmt.Fprintln(r.warnings, "warning:", result.Warning)
	}
	return nil
}

var errServesEarlierFile = errors.New("the gateway serves its last accepted file, because it has refused the installed one")

// awaitService waits until a service responds 200 at a path. It gives up at once if the service stops, or refuses its file.
// During a long wait, it prints the reason to progress.
func awaitService(ctx context.Context, s *serviceFacts, path string, limit time.Duration, progress io.Writer) error {
	reported := time.Now()
	return retryUntil(ctx, limit, func() error {
		_, notYet := probeService(ctx, s.settings, path)
		state, err := readUnitState(ctx, s.name)
		switch {
		case err != nil:
			return err
		case state["ActiveState"] == "failed" || state["ActiveState"] == "inactive":
			return backoff.Permanent(fmt.Errorf("%s has stopped", s.name))
		case state.describeRefusedFile() != "":
			return backoff.Permanent(fmt.Errorf("%w: %s", errServesEarlierFile, state.describeRefusedFile()))
		case notYet != nil:
			if status := state["StatusText"]; status != "" {
				notYet = fmt.Errorf("%w (its status in systemd: %s)", notYet, status)
			}
			if time.Since(reported) > progressInterval {
				fmt.Fprintf(progress, "still waiting, for up to %v in all: %v\n", limit, notYet)
				reported = time.Now()
			}
			return fmt.Errorf("after %v, %s says: %w", limit, path, notYet)
		}
		return nil
	})
}

// awaitIdleUnits waits for a start or a restart that is under way, such as that of a run that was killed.
// Until that ends, nobody can tell whether the service is meant to run.
func awaitIdleUnits(ctx context.Context) error {
	return retryUntil(ctx, programLimit, func() error {
		for _, s := range allServices {
			state, err := readUnitState(ctx, s)
			if err != nil {
				return backoff.Permanent(err)
			}
			if state["Job"] != "" {
				return fmt.Errorf("systemd is still starting or stopping %s: see systemctl list-jobs", s)
			}
		}
		return nil
	})
}
