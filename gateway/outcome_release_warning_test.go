package gateway_test

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestDefaultRelease_WarnsOnceOfAStatusWithoutARule(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, log := guard(startCluster(t), shop.serveRequestedStatus, gateway.Rule{Statuses: []gateway.StatusRule{
			{Status: 403, Action: gateway.Release},
			{Status: 401, Action: gateway.Uncertain},
		}})
		for i, status := range []int{429, 429, 403, 401} {
			gw.assertStatusAndCode(gw.post("/pay", fmt.Sprintf("order-%04d", i), "{}", "Status", strconv.Itoa(status)), status, "")
		}
		log.assertTimesLogged(t, 1, "so the key is released")
		log.assertTimesLogged(t, 1, "429=uncertain")
		waitUntil(t, "the 401 makes its key uncertain", func() bool {
			return gw.getRecord(t, "order-0003").Status == "uncertain"
		})
	})
}

func TestDefaultRelease_NoWarningAfterSetAction(t *testing.T) {
	t.Parallel()
	gw, log := middlewareStarter(t)(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
		gateway.SetAction(r.Context(), gateway.Release)
		w.WriteHeader(429)
	}, gateway.Rule{})
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 429, "")
	log.assertTimesLogged(t, 0, "level=")
}

func TestProxy_WarnsOncePerStatusThatReleasesAKeyByDefault(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := proxyStarter(t)(startCluster(t), shop.echoBody,
		gateway.Rule{Statuses: []gateway.StatusRule{{Status: 403, Action: gateway.Release}}})
	for i, status := range []int{429, 429, 401, 403, 400, 500, 200} {
		gw.assertStatusAndCode(gw.post("/pay", fmt.Sprint("order-000", i), "{}", "Status", fmt.Sprint(status)), status, "")
	}
	log.assertTimesLogged(t, 2, "so the key is released")
	log.assertTimesLogged(t, 1, "429=uncertain")
	log.assertTimesLogged(t, 1, "401=uncertain")
}
