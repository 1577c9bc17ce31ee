package hostinstall

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestANodeThatIsOnlyDrainedCountsAsReady(t *testing.T) {
	t.Parallel()
	const drained = "staying: the node is drained: ask another, or: onced node drain n1 --undo"
	for reason, want := range map[string]bool{
		drained: true, drained + "; caughtUp: this node is behind": false, "staying: the node is about to stop: ask another": false,
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintf(w, `{"reason":%q}`, reason)
		}))
		_, err := probeService(t.Context(), &Settings{ProbeAddress: node.Listener.Addr().String()}, "/readyz")
		node.Close()
		if (err == nil) != want {
			t.Errorf("%s: error = %v, want ready: %t", reason, err, want)
		}
	}
}
