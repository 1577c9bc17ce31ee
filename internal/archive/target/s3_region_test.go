package target_test

import (
	"net/http"
	"testing"

	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestEachRegionHasItsOwnHost(t *testing.T) {
	new(targettest.S3).Setenv(t)
	for url, want := range map[string]string{
		"s3://acme?region=us-east-1":                              "acme.s3.us-east-1.amazonaws.com",
		"s3://acme?region=eu-west-1":                              "acme.s3.eu-west-1.amazonaws.com",
		"s3://ac.me?region=eu-west-1":                             "s3.eu-west-1.amazonaws.com",
		"s3://acme?region=xx-north-9":                             "acme.s3.xx-north-9.amazonaws.com",
		"s3://acme?region=cn-south-9":                             "acme.s3.cn-south-9.amazonaws.com.cn",
		"s3://acme?endpoint=https://s3.xx-north-9.amazonaws.com":  "acme.s3.xx-north-9.amazonaws.com",
		"s3://acme?region=xx-north-9&endpoint=https://s3.example": "s3.example",
	} {
		if got, err := target.RequestHostOf(t.Context(), openTarget(t, url)); got != want || err != nil {
			t.Errorf("host for %s = %q, %v; want %q", url, got, err, want)
		}
	}
	_, err := target.RequestHostOf(t.Context(), openTarget(t, "s3://ac.me?region=xx-north-9"))
	assertErrorNamesCause(t, "a dot", err, "must have no dot")
}

// If it may not ask for the region, the library tries us-east-1.
func TestDeniedBucketLocationErrorSuggestsTheRegion(t *testing.T) {
	server := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("location") {
			writeS3Error(w, http.StatusForbidden, "AccessDenied")
			return
		}
		w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
		writeS3Error(w, http.StatusMovedPermanently, "PermanentRedirect")
	})
	server.Setenv(t)
	for call, err := range tryEveryOperation(t.Context(), openTarget(t, server.URL("a"))) {
		assertErrorNamesCause(t, call, err, "add region=eu-west-1 to the URL, or allow s3:GetBucketLocation")
	}
}
