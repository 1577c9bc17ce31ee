package oncedtest

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// ForgetAfterRetention lets a namespace forget a key after its ttl and retention, which are 8 days by default,
// as onced ns set NAME --keep-forever=false does. The key can then run again. It panics if the name is not valid.
func (c *Cluster) ForgetAfterRetention(namespace string) {
	c.setKeepForever("ForgetAfterRetention", namespace, false)
}

// KeepForever lets a namespace never forget a key, which is the default. It panics if the name is
// not valid, or the namespace's policy forbids that.
func (c *Cluster) KeepForever(namespace string) { c.setKeepForever("KeepForever", namespace, true) }

func (c *Cluster) setKeepForever(method, namespace string, keep bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.putNamespace(namespace, &fsmpb.PolicyPatch{KeepForever: &keep}); err != nil {
		panic(fmt.Sprintf("oncedtest: %s(%q): %v", method, namespace, err))
	}
}

// createNamespaceOnFirstUse creates the namespace of a request, unless the request itself creates
// or deletes it. A namespace that was deleted stays deleted.
func (c *Cluster) createNamespaceOnFirstUse(r *http.Request) {
	rest, named := strings.CutPrefix(r.URL.Path, "/v1/namespaces/")
	if !named || r.Method != http.MethodGet && r.Method != http.MethodPost {
		return
	}
	name, _, _ := strings.Cut(rest, "/")
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, exists := c.machine.Namespace(name); !exists && !c.down {
		_ = c.putNamespace(name, &fsmpb.PolicyPatch{}) // the API then refuses the request for the same reason
	}
}

// putNamespace creates or changes a namespace. mu must be held.
func (c *Cluster) putNamespace(name string, policy *fsmpb.PolicyPatch) error {
	if err := idem.CheckNamespace(name); err != nil {
		return err
	}
	fsm.AddNewNamespaceDefaults(policy, fsm.Level)
	result := c.node.Apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: name, Policy: policy})
	if result.Code != "" {
		return &idem.Error{Code: result.Code, Detail: result.Detail}
	}
	return nil
}
