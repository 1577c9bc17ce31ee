package target_test

import (
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/internal/archive/target"
)

// TestMain keeps the tests away from the credentials and endpoints of whoever runs them, and from instance metadata.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	m.Run()
}

func TestOpenAcceptsAndNormalizesValidURLs(t *testing.T) {
	for url, want := range map[string]string{
		"/mnt/archive/":        "/mnt/archive",
		"/mnt/a:b@c":           "/mnt/a:b@c",
		"file:///mnt/my%20dir": "/mnt/my dir",
		"s3://bucket":          "s3://bucket",
		"S3://my.bucket/a/b/":  "s3://my.bucket/a/b/",
		"s3://bucket/a?endpoint=http://[::1]:9000/&region=auto": "s3://bucket/a?endpoint=http://[::1]:9000/&region=auto",
	} {
		if got := openTarget(t, url).String(); got != want {
			t.Errorf("the target opened from %s is named %s, want %s", url, got, want)
		}
	}
}

var wrongURLs = map[string]string{
	"":                                       "empty",
	"s3://":                                  "bucket's name",
	"s3://KEY:HUSH@bucket/prefix":            "contains credentials",
	"s3://KEY:HUSH/HUSH+?#@bucket":           "contains credentials",
	"s3://KEY:HUSH/bucket":                   "bucket's name",
	"s3://host:9000/bucket":                  "?endpoint=",
	"s3://bucket/KEY:HUSH":                   "prefix",
	"s3://bucket/a&secret=HUSH":              "prefix",
	"s3://bucket/a/../HUSH":                  "prefix",
	"s3://bucket/a#HUSH":                     "prefix",
	"s3://bucket/" + secretOfTheEnvironment:  "contains credentials",
	"s3://bucket?secret_access_key=HUSH":     "only parameters",
	"s3://bucket?HUSH":                       "only parameters",
	"s3://bucket?region=a;HUSH":              "form",
	"s3://bucket?region=a&region=HUSH":       "once",
	"s3://bucket?endpoint=":                  "with a value",
	"s3://bucket?region=HUSH/HUSH":           "region",
	"s3://bucket?region=HUSH\r":              "it has a carriage return",
	"s3://bucket?endpoint=HUSH:9000":         "https://host",
	"s3://bucket?endpoint=http://a:HUSH@b":   "contains credentials",
	"s3://bucket?endpoint=http://a:HUSH%40b": "without a path or credentials",
	"s3://bucket?endpoint=http://a:HUSH":     "https://host",
	"s3://bucket?endpoint=http://a/HUSH":     "without a path",
	"s3://bucket?endpoint=http://a?k=HUSH":   "without a path",
	"s3:/KEY:HUSH@bucket":                    "s3://bucket/prefix",
	"https://KEY:HUSH@host/bucket":           "s3://bucket/prefix",
	"KEY:HUSH@bucket":                        "s3://bucket/prefix",
	"bucket/prefix?secret=HUSH":              "s3://bucket/prefix",
	"file://HUSH/path":                       "three slashes",
}

const secretOfTheEnvironment = "HUSH/0123456789/0123456789"

func TestWrongURLsNameTheCauseAndNoSecret(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretOfTheEnvironment)
	for url, want := range wrongURLs {
		_, err := target.Open(url)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "HUSH") {
			t.Errorf("Open(%q): err = %v, want %q and no secret", url, err, want)
		}
	}
}

func TestOpenReportsACarriageReturnInAnEnvVariable(t *testing.T) {
	for name, value := range map[string]string{"AWS_REGION": "eu-west-1", "AWS_ENDPOINT_URL": "http://127.0.0.1:1"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value+"\r")
			if _, err := target.Open("s3://bucket"); err == nil || !strings.Contains(err.Error(), "carriage return") {
				t.Errorf("Open with a carriage return in the variable: err = %v, want it to name the carriage return",
					err)
			}
		})
	}
}

func FuzzOpen(f *testing.F) {
	for url := range wrongURLs {
		f.Add(url)
	}
	f.Add("s3://bucket/a?endpoint=http://127.0.0.1:1&region=auto")
	f.Fuzz(func(t *testing.T, url string) {
		to, err := target.Open(url)
		if err != nil {
			if strings.Contains(err.Error(), "HUSH") {
				t.Fatalf("the error quotes the URL: %v", err)
			}
			return
		}
		if strings.HasPrefix(to.String(), "s3:") && openTarget(t, to.String()).String() != to.String() {
			t.Fatalf("opening the target's own name %q gives a target with another name", to)
		}
	})
}
