package keys

import (
	"context"
	"sync"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/reconcile"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// reconcileCluster is the reconcile.Cluster behind the command's endpoints.
type reconcileCluster struct {
	ctx    context.Context
	app    *cli.App
	client *cli.APIClient
	caller func() (apicall.SinglePassCaller, error) // made on first use, because most runs need no cluster
}

// newReconcileCluster keeps its connections until ctx ends. A handshake would cost many times as much as a lookup.
func newReconcileCluster(ctx context.Context, a *cli.App, client *cli.APIClient) reconcileCluster {
	return reconcileCluster{ctx, a, client, sync.OnceValues(func() (apicall.SinglePassCaller, error) {
		caller, err := client.NewCaller(a)
		if err == nil {
			context.AfterFunc(ctx, caller.KeepConnectionsForReads(reconcile.MaxConcurrentLookups))
		}
		return caller, err
	})}
}

// Record returns nil if the namespace does not have the key.
func (c reconcileCluster) Record(namespace, storedKey string) (*idem.Record, error) {
	caller, err := c.caller()
	if err != nil {
		return nil, err
	}
	return cli.FetchRecordWith(c.ctx, caller, namespace, storedKey)
}

// UncertainRecords returns the records that an export of the namespace would have now.
func (c reconcileCluster) UncertainRecords(namespace string) ([]idem.Record, error) {
	list := uncertainKeyLister{App: c.app, client: c.client, reader: &cli.ReaderWithConsistencyFlag{Consistency: "strong"}, namespace: namespace}
	page, err := list.fetchRecords(c.ctx, noLimit)
	if err != nil {
		return nil, err
	}
	return page.uniqueRecordsWithFencingTokens()
}
