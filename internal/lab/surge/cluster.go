package surge

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/localcluster"
)

// Cluster says how the callers, and the audit of a Load, reach the nodes.
type Cluster struct {
	Endpoints []string
	CAFile    string
	Token     string // of the callers
	Namespace string // in which nobody else leaves a claim
	Dir       string // for the logs of programs and gateways

	// CommandPrefix is the start of a command line that runs a program where it reaches the nodes. It
	// may be empty.
	CommandPrefix []string

	AdminToken string
	HTTP       *http.Client // reaches and trusts the nodes
}

// callerEnvironment returns the environment of a program. The programs begin with different nodes.
func (c Cluster) callerEnvironment(program int) []string {
	first := program % len(c.Endpoints)
	endpoints := slices.Concat(c.Endpoints[first:], c.Endpoints[:first])
	return append(localcluster.CleanEnvironment(),
		"ONCED_ENDPOINTS="+strings.Join(endpoints, ","), "ONCED_CA_FILE="+c.CAFile,
		"ONCED_TOKEN="+c.Token, "SURGE_NAMESPACE="+c.Namespace)
}

// Get decodes what the first node that responds has at a path.
func (c Cluster) Get(ctx context.Context, path string, into any) (err error) {
	for _, endpoint := range c.Endpoints {
		err = c.requestAsAdmin(ctx, http.MethodGet, endpoint+path, "", into)
		if err == nil {
			break
		}
	}
	return err
}

// CreateTenant creates a namespace and a token that may write to it. It returns the cluster as the
// callers of that namespace see it.
func (c Cluster) CreateTenant(ctx context.Context, namespace string) (Cluster, error) {
	var made struct {
		Secret string `json:"secret"`
	}
	if err := c.requestAsAdmin(ctx, http.MethodPut, c.Endpoints[0]+"/v1/namespaces/"+namespace, `{"retention":"168h"}`, &made); err != nil {
		return c, err
	}
	token := fmt.Sprintf(`{"name":%q,"role":"write","namespaces":[%[1]q]}`, namespace)
	err := c.requestAsAdmin(ctx, http.MethodPost, c.Endpoints[0]+"/v1/tokens", token, &made)
	c.Namespace, c.Token = namespace, made.Secret
	return c, err
}

func (c Cluster) requestAsAdmin(ctx context.Context, method, url, body string, into any) error {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.AdminToken)
	req.Header.Set("Content-Type", "application/json")
	res, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %s", url, res.Status)
	}
	return json.UnmarshalRead(res.Body, into)
}

// AwaitSettled gives the clients of a drained load time to abandon claims and record outcomes.
// It returns when no key is unsettled, or their number has not fallen for 15 s.
func (c Cluster) AwaitSettled(ctx context.Context) error {
	const patience = 15 * time.Second
	fewest, fell := -1, time.Now()
	for time.Since(fell) < patience {
		var stats struct {
			Namespaces map[string]struct {
				Pending   int `json:"pending"`
				Uncertain int `json:"uncertain"`
			} `json:"namespaces"`
		}
		if err := Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
		if c.Get(ctx, "/v1/stats", &stats) != nil {
			continue
		}

		counts := stats.Namespaces[c.Namespace]
		left := counts.Pending + counts.Uncertain
		if left == 0 {
			break
		}
		if fewest < 0 || left < fewest {
			fewest, fell = left, time.Now()
		}
	}
	return nil
}

// Audit reads the status of all keys of a load that has ended, and judges its ledger.
func (l *Load) Audit(ctx context.Context, c Cluster) (Verdict, error) {
	reader, err := client.New(client.WithEndpoints(c.Endpoints...), client.WithToken(c.AdminToken),
		client.WithNamespace(c.Namespace), client.WithTransport(c.HTTP.Transport),
		client.WithBudget(time.Minute), client.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return Verdict{}, err
	}
	defer reader.Close()

	statuses := map[string]string{}
	for next := (client.ListRequest{Prefix: l.prefix, Limit: 1000}); ; {
		page, err := reader.List(ctx, next)
		if err != nil {
			return Verdict{}, fmt.Errorf("listing the keys of the load: %w", err)
		}
		for _, r := range page.Records {
			statuses[r.Key] = r.Status
		}
		if page.NextCursor == "" {
			return l.Ledger.Judge(statuses), nil
		}
		next.Cursor = page.NextCursor
	}
}
