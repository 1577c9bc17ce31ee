package early

import (
	"context"
	"crypto/rand"
	"io"
	"log"
	"net/http"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// EtcdProxyCommand is the first argument with which this program calls ServeEtcdProxy.
const EtcdProxyCommand = "etcd-proxy"

// etcdProxy is the least that an idempotency proxy on etcd must do. It claims the key with one transaction, calls
// the service, and stores the body with a second. It compares no requests, and limits no pending commits.
type etcdProxy struct {
	etcd      *clientv3.Client
	service   string
	transport *http.Transport
}

// claimMark begins the value of a key in flight. No response of the service begins with it.
const claimMark = '!'

// ServeEtcdProxy is the process of the proxy. Its arguments are its address, the service's URL and etcd's endpoint.
func ServeEtcdProxy(args []string) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: args[2:], Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	return http.ListenAndServe(args[0], &etcdProxy{c, args[1], &http.Transport{MaxIdleConnsPerHost: maxIdleConnections}})
}

func (p *etcdProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Idempotency-Key")
	claimed, err := p.etcd.Txn(r.Context()).If(clientv3.Compare(clientv3.Version(key), "=", 0)).
		Then(clientv3.OpPut(key, string(claimMark)+rand.Text())).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	if !claimed.Succeeded {
		replayStoredBody(w, claimed.Responses[0].GetResponseRange().Kvs[0].Value)
		return
	}

	body, err := p.callService(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}

	commit := func() error {
		_, err := p.etcd.Txn(context.Background()).If(clientv3.Compare(clientv3.ModRevision(key), "=", claimed.Header.Revision)).
			Then(clientv3.OpPut(key, string(body))).Commit()
		return err
	}
	if r.URL.Path == earlyPath {
		w.Header().Set("Onced-Outcome", "recording")
		go func() {
			if err := commit(); err != nil {
				log.Print(err)
			}
		}()
	} else if err := commit(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write(body)
}

func replayStoredBody(w http.ResponseWriter, stored []byte) {
	if len(stored) > 0 && stored[0] == claimMark {
		http.Error(w, "the key is in flight", http.StatusConflict)
		return
	}
	w.Header().Set("Idempotent-Replayed", "true")
	_, _ = w.Write(stored)
}

func (p *etcdProxy) callService(r *http.Request) ([]byte, error) {
	req, err := http.NewRequestWithContext(r.Context(), r.Method, p.service+r.URL.Path, r.Body)
	if err != nil {
		return nil, err
	}
	req.Header, req.ContentLength = r.Header, r.ContentLength
	res, err := p.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	return io.ReadAll(res.Body)
}
