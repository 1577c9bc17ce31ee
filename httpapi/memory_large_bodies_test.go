package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/idem"
)

func TestLargeBodyIsRefusedIfItsNamespaceHasNoMemoryBudgetLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testLargeBodyIsRefusedIfItsNamespaceHasNoMemoryBudgetLeft)
}

func testLargeBodyIsRefusedIfItsNamespaceHasNoMemoryBudgetLeft(t *testing.T) {
	ts := startServerOnPipes(t, func(o *Options) { o.RequestTimeout = time.Second })
	large := func(key string) string {
		return fmt.Sprintf(`{"key":%q,"wait":"1s","request":%q}`, key, strings.Repeat("x", 2*largeBodyThreshold))
	}
	ts.postOp("reserve", large("large-0001")).wantStatus(201)
	ts.postOp("reserve", large("large-0001")+"]").wantProblem(400, idem.CodeInvalidRequest)
	if ts.srv.bodyBudget.acquireUpTo("default", maxLargeBodyBytes) != maxLargeBodyBytes {
		t.Fatal("the body of a finished call still counts against the budget")
	}
	ts.assertStateUnchanged(func() {
		ts.postOp("reserve", large("large-0002")).wantProblem(503, idem.CodeOverloaded)
	})
	ts.postOp("reserve", `{"key":"small-0001"}`).wantStatus(201)
	ts.putNamespace("other", `{}`)
	ts.request("POST", "/v1/namespaces/other/reserve", large("large-0002")).wantStatus(201)
	ts.srv.bodyBudget.release("default", maxLargeBodyBytes)
	ts.postOp("reserve", large("large-0002")).wantStatus(201)
}
