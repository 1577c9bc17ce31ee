package target_test

import (
	"bytes"
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/lab/nodetest"
)

func runTargetContractOnBucket(t *testing.T, server *targettest.S3) {
	server.Setenv(t)
	t.Setenv("HOME", t.TempDir())
	prefixes := 0
	runTargetContractTests(t, func(t *testing.T) target.Target {
		prefixes++
		// Each prefix begins with the next, which must not see its objects.
		return openTarget(t, server.URL(strings.Repeat("p", 20-prefixes)))
	})
}

func TestRcloneMeetsTheTargetContract(t *testing.T) {
	targettest.SkipUnlessS3IsEnabled(t)
	server := targettest.StartRclone(t)
	runTargetContractOnBucket(t, server)
	for name, check := range map[string]func(*testing.T, *targettest.S3){
		"a cut upload leaves no part": checkCutUploadLeavesNoPartialObject,
		"a cut download is resumed":   checkCutDownloadIsResumed,
		"a locked bucket":             checkPutToWriteOnceBucket,
		"credentials":                 checkCredentialSources,
		"certificates":                checkTLSVerification,
	} {
		t.Run(name, func(t *testing.T) { check(t, server) })
	}
}

func TestS3MeetsTheTargetContract(t *testing.T) {
	targettest.SkipUnlessS3IsEnabled(t)
	server := targettest.StartS3(t)
	runTargetContractOnBucket(t, server)
	for name, check := range map[string]func(*testing.T, *targettest.S3){
		"a cut upload is never visible": checkCutUploadIsNeverVisible,
		"a cut download is resumed":     checkCutDownloadIsResumed,
		"a locked bucket":               checkPutToWriteOnceBucket,
		"a server that hangs":           checkHungServerTimesOut,
		"credentials":                   checkCredentialSources,
		"certificates":                  checkTLSVerification,
		"wrong settings":                checkWrongSettingsNameTheCause,
	} {
		t.Run(name, func(t *testing.T) { check(t, server) })
	}
}

// proxyTo passes requests on with their Host, which is signed.
func proxyTo(server *targettest.S3) *httputil.ReverseProxy {
	endpoint, _ := url.Parse(server.Endpoint)
	proxy := httputil.NewSingleHostReverseProxy(endpoint)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	return proxy
}

func serveHandlerAsS3Endpoint(t *testing.T, handler http.HandlerFunc) *targettest.S3 {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return &targettest.S3{Endpoint: server.URL}
}

func writeTempFile(t *testing.T, content string) string {
	file := filepath.Join(t.TempDir(), "file")
	requireNoError(t, os.WriteFile(file, []byte(content), 0o600))
	return file
}

func truncateBody(body io.ReadCloser, size int64) io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(body, size), body}
}

func checkCutUploadIsNeverVisible(t *testing.T, server *targettest.S3) {
	direct := attemptUploadsThatAreCutOff(t, server)
	assertListedNames(t, direct, "", "old")
	if got := getObject(t, direct, "old"); string(got) != "before" {
		t.Fatalf("a cut upload has changed the earlier object: it has %d bytes, want its 6", len(got))
	}
}

// rclone also removes the object that a cut upload was to replace. A node sends that one again.
func checkCutUploadLeavesNoPartialObject(t *testing.T, server *targettest.S3) {
	requireNoError(t, attemptUploadsThatAreCutOff(t, server).List(t.Context(), "", func(o target.Object) error {
		if o.Name != "old" || o.Size != int64(len("before")) {
			t.Errorf("a cut upload has left a partial object: %+v", o)
		}
		return nil
	}))
}

// attemptUploadsThatAreCutOff cuts the upload of a new object, and of one that replaces the object old.
func attemptUploadsThatAreCutOff(t *testing.T, server *targettest.S3) (direct target.Target) {
	direct = openTarget(t, server.URL("cut"))
	putObject(t, direct, "old", []byte("before"))
	// A proxy that buffers may pass on what it has got as a whole request.
	for name, looksWhole := range map[string]bool{"old": false, "new": true} {
		cutting := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				r.Body = truncateBody(r.Body, 100_000)
				if looksWhole {
					r.ContentLength = 100_000
				}
			}
			proxyTo(server).ServeHTTP(w, r)
		})
		if err := openTarget(t, cutting.URL("cut")).Put(t.Context(), name, repeatingContent{}, 200_000); err == nil {
			t.Fatalf("%s: a cut upload succeeded", name)
		}
	}
	return direct
}

func checkCutDownloadIsResumed(t *testing.T, server *targettest.S3) {
	direct, content := openTarget(t, server.URL("resumed")), randomBytes(1_000_000)
	putObject(t, direct, "a", content)
	proxy := proxyTo(server)
	proxy.ModifyResponse = func(r *http.Response) error {
		r.Body = truncateBody(r.Body, 300_000)
		return nil
	}
	from := openTarget(t, serveHandlerAsS3Endpoint(t, proxy.ServeHTTP).URL("resumed"))
	if !bytes.Equal(getObject(t, from, "a"), content) {
		t.Fatal("the object came back changed")
	}

	object, err := from.Get(t.Context(), "a")
	requireNoError(t, err)
	defer object.Close()
	putObject(t, direct, "a", randomBytes(1_000_001))
	if _, err := io.ReadAll(object); err == nil {
		t.Fatal("a download was resumed in another object")
	}
}

func writeS3Error(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

// The bucket replaces no object, and its response to the first write is lost.
func checkPutToWriteOnceBucket(t *testing.T, server *targettest.S3) {
	var written atomic.Bool
	locked := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method != http.MethodPut:
			proxyTo(server).ServeHTTP(w, r)
		case written.Swap(true):
			writeS3Error(w, http.StatusForbidden, "RetentionPolicyNotMet")
		default:
			proxyTo(server).ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
	})
	to := openTarget(t, locked.URL("locked"))
	putObject(t, to, "a", []byte("first"))
	for name, content := range map[string]string{"a": "other", "b": "first"} {
		assertErrorNamesCause(t, name, to.Put(t.Context(), name, strings.NewReader(content), 5), "RetentionPolicyNotMet")
	}
}

func checkHungServerTimesOut(t *testing.T, _ *targettest.S3) {
	var midway atomic.Bool
	hanging := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if midway.Load() {
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Length", "10")
			_ = http.NewResponseController(w).Flush()
		}
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	to := openTarget(t, hanging.URL("a")+"&region=us-east-1")
	target.SetStallTimeout(to, 200*time.Millisecond)
	for call, err := range tryEveryOperation(t.Context(), to) {
		assertErrorNamesCause(t, call, err, "no progress for 200ms")
	}
	midway.Store(true)
	object, err := to.Get(t.Context(), "a")
	if err == nil {
		_, err = io.ReadAll(object)
		requireNoError(t, object.Close())
	}
	assertErrorNamesCause(t, "read", err, "no progress for 200ms")
}

func checkCredentialSources(t *testing.T, server *targettest.S3) {
	id, secret := targettest.AccessKeyID, targettest.SecretKey
	expires := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	service := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.FormValue("WebIdentityToken") == "token":
			fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>
				<AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><Expiration>%s</Expiration>
				</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, id, secret, expires)
		case r.Header.Get("Authorization") == "token":
			fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": %q, "Expiration": %q}`, id, secret, expires)
		}
	})
	profile := fmt.Sprintf("[onced]\naws_access_key_id = %s\naws_secret_access_key = %s\n", id, secret)
	for name, variables := range map[string][]string{
		"variables with newlines": {"AWS_ACCESS_KEY_ID=" + id + "\n", "AWS_SECRET_ACCESS_KEY=" + secret + "\n"},
		"shared file":             {"AWS_SHARED_CREDENTIALS_FILE=" + writeTempFile(t, profile), "AWS_PROFILE=onced"},
		"web identity":            {"AWS_WEB_IDENTITY_TOKEN_FILE=" + writeTempFile(t, "token"), "AWS_ENDPOINT_URL_STS=" + service.Endpoint},
		"container": {
			"AWS_CONTAINER_CREDENTIALS_FULL_URI=" + service.Endpoint,
			"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + writeTempFile(t, "token"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			setEnvVariables(t, append(emptyAccessKeyEnv, variables...))
			t.Setenv("AWS_ENDPOINT_URL", server.Endpoint)
			putObject(t, openTarget(t, "s3://"+targettest.Bucket+"/credentials"), "a", nil)
		})
	}

	t.Run("a file that is replaced", func(t *testing.T) {
		file := writeTempFile(t, strings.Replace(profile, secret, "former-secret", 1))
		setEnvVariables(t, append(emptyAccessKeyEnv, "AWS_SHARED_CREDENTIALS_FILE="+file, "AWS_PROFILE=onced"))
		to := openTarget(t, server.URL("credentials"))
		assertErrorNamesCause(t, "put", to.Put(t.Context(), "a", repeatingContent{}, 1), "secret access key from the profile onced")
		requireNoError(t, os.WriteFile(file, []byte(profile), 0o600))
		putObject(t, to, "a", nil)
	})
}

func checkTLSVerification(t *testing.T, server *targettest.S3) {
	secure := httptest.NewUnstartedServer(proxyTo(server))
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	try := func(endpoint string) error {
		return openTarget(t, (&targettest.S3{Endpoint: endpoint}).URL("tls")).Put(t.Context(), "a", repeatingContent{}, 100_000)
	}
	assertErrorNamesCause(t, "an unknown authority", try(secure.URL), "name it in AWS_CA_BUNDLE")
	assertErrorNamesCause(t, "http to https", try(strings.Replace(secure.URL, "https", "http", 1)),
		"HTTP request to an HTTPS server")
	assertErrorNamesCause(t, "https to http", try(strings.Replace(server.Endpoint, "http", "https", 1)),
		"HTTP response to HTTPS client")
	t.Setenv("AWS_CA_BUNDLE", writeTempFile(t, "no certificate"))
	assertErrorNamesCause(t, "an empty bundle", try(secure.URL), "no certificate in PEM format")
	t.Setenv("AWS_CA_BUNDLE", writeTempFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))))
	assertErrorNamesCause(t, "another name", try(strings.Replace(secure.URL, "127.0.0.1", "localhost", 1)),
		"its certificate is not valid")
	requireNoError(t, try(secure.URL))
}

var emptyAccessKeyEnv = []string{"AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY="}

func setEnvVariables(t *testing.T, variables []string) {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

func checkWrongSettingsNameTheCause(t *testing.T, server *targettest.S3) {
	page := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<html><body>Welcome</body></html>")
	})
	echo := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "refused\n"+r.Header.Get("Authorization")+r.Header.Get("X-Amz-Security-Token"), http.StatusBadRequest)
	})
	forbidden := serveHandlerAsS3Endpoint(t, func(http.ResponseWriter, *http.Request) {
		t.Error("AWS_EC2_METADATA_DISABLED was ignored")
	})
	closed := &targettest.S3{Endpoint: "http://" + nodetest.Address(nodetest.FreePorts(t, 1))}
	for name, c := range map[string]struct {
		url       string
		variables []string
		want      string
	}{
		"secret": {
			variables: []string{"AWS_SECRET_ACCESS_KEY=HUSH-HUSH"},
			want:      "the secret access key from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is wrong",
		},
		"swapped":        {variables: []string{"AWS_ACCESS_KEY_ID=HUSH-HUSH"}, want: "does not know the access key ID"},
		"half":           {variables: []string{"AWS_SECRET_ACCESS_KEY="}, want: "lack the access key ID or the secret"},
		"none":           {variables: append(emptyAccessKeyEnv, "AWS_EC2_METADATA_SERVICE_ENDPOINT="+forbidden.Endpoint), want: "there are no credentials"},
		"missing file":   {variables: append(emptyAccessKeyEnv, "AWS_SHARED_CREDENTIALS_FILE="+filepath.Join(t.TempDir(), "none")), want: "no such file"},
		"malformed file": {variables: append(emptyAccessKeyEnv, "AWS_SHARED_CREDENTIALS_FILE="+writeTempFile(t, "[default]\nHUSH-HUSH\n")), want: "malformed"},
		"bucket":         {url: "s3://no-such-bucket?endpoint=" + server.Endpoint, want: "the bucket no-such-bucket does not exist"},
		"closed port":    {url: closed.URL("a"), want: "connection refused"},
		"web page":       {url: page.URL("a"), want: "not that of an S3 server"},
		"web server":     {url: serveHandlerAsS3Endpoint(t, http.NotFound).URL("a") + "&region=us-east-1", want: "not that of an S3 server"},
		"echo":           {url: echo.URL("a"), variables: []string{"AWS_ACCESS_KEY_ID=HUSH-HUSH", "AWS_SESSION_TOKEN=HUSH-TOKEN"}, want: "refused AWS4"},
	} {
		t.Run(name, func(t *testing.T) {
			setEnvVariables(t, c.variables)
			for call, err := range tryEveryOperation(t.Context(), openTarget(t, cmp.Or(c.url, server.URL("wrong")))) {
				assertErrorNamesCause(t, call, err, c.want)
				if target.IsRefusal(err) == (name == "closed port") {
					t.Errorf("%s: a restore would wait for a wrong setting, or not for an outage: %v", call, err)
				}
			}
		})
	}

	// With a region nothing is asked before the upload.
	assertErrorNamesCause(t, "put",
		openTarget(t, page.URL("a")+"&region=us-east-1").Put(t.Context(), "a", repeatingContent{}, 1),
		"not that of an S3 server")
	t.Setenv("AWS_ACCESS_KEY_ID", targettest.ReaderKeyID)
	reader := openTarget(t, server.URL("wrong"))
	assertListedNames(t, reader, "")
	assertErrorNamesCause(t, "put", reader.Put(t.Context(), "a", repeatingContent{}, 1), "need s3:PutObject")
}

func assertErrorNamesCause(t *testing.T, call string, err error, want string) {
	t.Helper()
	message := fmt.Sprint(err)
	switch {
	case !strings.Contains(message, want):
		t.Errorf("%s: err = %v, want it to name the cause %q", call, err, want)
	case strings.Contains(message, "HUSH") || strings.Contains(message, targettest.SecretKey):
		t.Errorf("%s shows a secret: %v", call, err)
	case errors.Is(err, fs.ErrNotExist):
		t.Errorf("%s looks like a missing object: %v", call, err)
	}
}

func TestObjectInColdStorageCountsAsMissing(t *testing.T) {
	server := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("list-type") {
			writeS3Error(w, http.StatusForbidden, "InvalidObjectState")
			return
		}
		w.Header().Set("Content-Type", "application/xml")
		fmt.Fprint(w, "<ListBucketResult>")
		for _, class := range []string{"DEEP_ARCHIVE", "GLACIER", "GLACIER_IR", "STANDARD"} {
			fmt.Fprintf(w, "<Contents><Key>a/%s</Key><StorageClass>%[1]s</StorageClass></Contents>", class)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	})
	server.Setenv(t)
	from := openTarget(t, server.URL("a")+"&region=us-east-1")
	cold := map[string]bool{}
	requireNoError(t, from.List(t.Context(), "", func(o target.Object) error { cold[o.Name] = o.Cold; return nil }))
	if got := fmt.Sprint(cold); got != "map[DEEP_ARCHIVE:true GLACIER:true GLACIER_IR:false STANDARD:false]" {
		t.Errorf("objects listed as cold, by storage class = %s, want only DEEP_ARCHIVE and GLACIER", got)
	}
	if _, err := from.Get(t.Context(), "GLACIER"); !errors.Is(err, fs.ErrNotExist) || !errors.Is(err, target.ErrCold) {
		t.Errorf("Get of an object in cold storage: err = %v, want fs.ErrNotExist and ErrCold", err)
	}
}

func TestThrottlingAndServerErrorsAreRetryable(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for status, code := range map[int]string{400: "RequestTimeout", 429: "TooManyRequests", 500: "InternalError", 503: "SlowDown"} {
		server := serveHandlerAsS3Endpoint(t, func(w http.ResponseWriter, _ *http.Request) { writeS3Error(w, status, code) })
		server.Setenv(t)
		_, err := openTarget(t, server.URL("a")+"&region=us-east-1").Get(t.Context(), "a")
		if assertErrorNamesCause(t, "get", err, code); target.IsRefusal(err) {
			t.Errorf("a temporary error counts as a refusal, so a restore would not retry it: %v", err)
		}
	}
}
