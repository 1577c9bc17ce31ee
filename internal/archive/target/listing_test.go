package target_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/archive/target"
)

// rclone sorts a listing by time.
func TestUnsortedListingRestartsAfterAFailedPage(t *testing.T) {
	var failed atomic.Bool
	server := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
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

func TestAListingResumesAtThePageThatFailed(t *testing.T) {
	server := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("continuation-token") {
			writeS3Error(w, http.StatusConflict, "OperationAborted")
			return
		}
		next := map[string]string{"": "a/1", "a/1": "a/2", "a/2": "a/3"}[r.URL.Query().Get("start-after")]
		w.Header().Set("Content-Type", "application/xml")
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>more</NextContinuationToken>"+
			"<Contents><Key>%s</Key></Contents></ListBucketResult>", next != "a/3", next)
	})
	server.Setenv(t)
	var got string
	each := func(o target.Object) error { got += o.Name; return nil }
	again := func(err error) error {
		if got += "!"; len(got) > 10 {
			return err
		}
		return nil
	}
	if err := target.ListResuming(t.Context(), openTarget(t, server.URL("a")+"&region=us-east-1"), "", each, again); err != nil || got != "1!2!3" {
		t.Errorf("listing whose later pages fail = %q, %v; want 1!2!3: each object once, with ! for each retry",
			got, err)
	}
}
