package target_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/archive/target"
)

// rclone sorts a listing by time.
func TestAListingThatIsNotSortedBeginsAgain(t *testing.T) {
	var failed atomic.Bool
	server := startFakeS3(t, func(w http.ResponseWriter, r *http.Request) {
		page := "<IsTruncated>true</IsTruncated><NextContinuationToken>more</NextContinuationToken>" +
			"<Contents><Key>a/3</Key></Contents><Contents><Key>a/2</Key></Contents>"
		switch query := r.URL.Query(); {
		case query.Has("start-after"):
			page = ""
		case query.Has("continuation-token") && !failed.Swap(true):
			writeS3Error(w, http.StatusConflict, "OperationAborted")
			return
		case query.Has("continuation-token"):
			page = "<Contents><Key>a/1</Key></Contents>"
		}
		w.Header().Set("Content-Type", "application/xml")
		fmt.Fprint(w, "<ListBucketResult>"+page+"</ListBucketResult>")
	})
	server.Setenv(t)
	var got string
	each := func(o target.Object) error { got += o.Name; return nil }
	again := func(error) error { got += "!"; return nil }
	if err := target.ListResuming(t.Context(), openTarget(t, server.URL("a")+"&region=us-east-1"), "", each, again); err != nil || got != "32!1" {
		t.Errorf("unsorted listing with a failed page = %q, %v; want 32!1: each object once, with ! for the retry",
			got, err)
	}
}
