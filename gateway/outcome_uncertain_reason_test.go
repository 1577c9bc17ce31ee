package gateway_test

import (
	"io"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

// waitForDoubtReason returns the record of a key once its holder's doubt is in it.
func (gw *testGateway) waitForDoubtReason(key string) (rec *idem.Record) {
	gw.t.Helper()
	waitUntil(gw.t, key+" has a doubt reason in its record", func() bool {
		rec = gw.getRecord(gw.t, key)
		return rec != nil && rec.DoubtReason != ""
	})
	return rec
}

func (gw *testGateway) assertDoubtReason(key, words string) {
	gw.t.Helper()
	if reason := gw.waitForDoubtReason(key).DoubtReason; !strings.Contains(reason, words) || strings.Contains(reason, "4242") {
		gw.t.Errorf("the record's doubt reason = %q, want %q in it, and not the card number 4242", reason, words)
	}
}

func TestDoubt_ReasonNamesTheStatusPanicOrTimeout(t *testing.T) {
	t.Parallel()
	service := func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/panic":
			panic(&fs.PathError{Path: "card 4242", Err: fs.ErrClosed})
		case "/cut":
			panic(http.ErrAbortHandler)
		case "/slow":
			io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		default:
			http.Error(w, "card 4242", http.StatusInsufficientStorage)
		}
	}
	gw, _ := middlewareStarter(t)(startCluster(t), service, gateway.Rule{})
	gw.post("/pay", "order-0001", "{}")
	gw.assertDoubtReason("order-0001", "status 507")
	gw.post("/panic", "order-0002", "{}")
	gw.assertDoubtReason("order-0002", "panicked with *fs.PathError")

	gw, _ = proxyStarter(t)(startCluster(t), service, gateway.Rule{})
	gw.post("/pay", "order-0001", "{}")
	gw.assertDoubtReason("order-0001", "status 507")
	gw.post("/cut", "order-0002", "{}")
	gw.assertDoubtReason("order-0002", "no complete response: the service closed the connection")

	gw, _ = proxyStarter(t)(startCluster(t), service, gateway.Rule{Timeout: 200 * time.Millisecond})
	gw.postUntilSent("/slow", "order-0001", "{}")
	gw.assertDoubtReason("order-0001", "timeout")
}

func TestDoubt_WarningAfterA409SuggestsAStatusRule(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveRequestedStatus, gateway.Rule{})
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", "Status", "500"), 500, "")
		log.assertTimesLogged(t, 0, "409=fail")
		gw.assertStatusAndCode(gw.post("/pay", "order-0002", "{}", "Status", "409"), 409, "")
		log.assertTimesLogged(t, 1, `without effect, and never to a repeat of a request that has run or is running, set status = [\"409=fail\"]`)

		gw, log = guard(startCluster(t), shop.serveRequestedStatus,
			gateway.Rule{Statuses: []gateway.StatusRule{{Status: 409, Action: gateway.Uncertain}}})
		gw.assertStatusAndCode(gw.post("/pay", "order-0002", "{}", "Status", "409"), 409, "")
		log.assertTimesLogged(t, 1, "a key is uncertain")
		log.assertTimesLogged(t, 0, "409=fail")
	})
}
