package main

import (
	"context"

	"github.com/onced/onced/idem"
)

// reconcileCluster is the reconcile.Cluster behind the command's endpoints.
type reconcileCluster struct {
	ctx    context.Context
	app    *app
	client *apiClient
}

// Record returns nil if the namespace does not have the key.
func (c reconcileCluster) Record(namespace, storedKey string) (*idem.Record, error) {
	return c.client.fetchRecordIfExists(c.ctx, c.app, namespace, storedKey)
}

// UncertainRecords returns the records that an export of the namespace would have now.
func (c reconcileCluster) UncertainRecords(namespace string) ([]idem.Record, error) {
	list := uncertainKeyLister{app: c.app, client: c.client, reader: &readerWithConsistencyFlag{consistency: "strong"}, namespace: namespace}
	page, err := list.fetchRecords(c.ctx, noLimit)
	if err != nil {
		return nil, err
	}
	return page.uniqueRecordsWithFencingTokens()
}
