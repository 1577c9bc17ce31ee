package target

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// No error of this file quotes the URL or a part of it, because a secret may have been pasted anywhere.

const credentialsHint = "put credentials into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead"

// CarriageReturnHint ends a message about a value that a shell has read from a file with Windows line ends.
const CarriageReturnHint = "has a carriage return (CR): if it comes from archive.env, save that file with Unix line ends"

var (
	schemeLike  = regexp.MustCompile(`^[^/]*:`)
	validPrefix = regexp.MustCompile(`^[\pL\pN/_.=+-]*$`)
	validRegion = regexp.MustCompile(`^[A-Za-z0-9_-]{0,32}$`)
)

// Open returns the target that a URL names. It does no I/O. The URL is a path,
// file:///path, or s3://bucket/prefix with the optional parameters endpoint and region.
func Open(rawURL string) (Target, error) {
	scheme, rest, _ := strings.Cut(rawURL, "://")
	switch {
	case rawURL == "":
		return nil, errors.New("the archive's URL is empty")
	case strings.EqualFold(scheme, "s3") && scheme != rawURL:
		at, err := parseS3URL(rest, os.Getenv)
		if err != nil {
			return nil, fmt.Errorf("the archive's URL is not valid: %w", err)
		}
		return openBucket(at)
	case strings.EqualFold(scheme, "file") && scheme != rawURL:
		path, err := url.PathUnescape(rest)
		if err != nil || !strings.HasPrefix(path, "/") || strings.ContainsAny(rest, "?#") {
			return nil, errors.New("the archive's URL is not valid: write file:///path, with three slashes and no parameters")
		}
		return openDirectory(path)
	case !IsPath(rawURL):
		return nil, errors.New("the archive's URL is not valid: " +
			"write a path, file:///path, or s3://bucket/prefix?endpoint=https://host")
	}
	return openDirectory(rawURL)
}

// CheckS3URL reports whether rawURL names a bucket, and whether a process with the variables of getenv would accept it.
func CheckS3URL(rawURL string, getenv func(string) string) (isS3 bool, err error) {
	scheme, rest, hasScheme := strings.Cut(rawURL, "://")
	if !hasScheme || !strings.EqualFold(scheme, "s3") {
		return false, nil
	}
	if _, err := parseS3URL(rest, getenv); err != nil {
		return true, fmt.Errorf("the archive's URL is not valid: %w", err)
	}
	return true, nil
}

// IsPath reports whether Open takes rawURL as a plain path, and not as a URL or an attempt at one.
func IsPath(rawURL string) bool {
	return rawURL != "" && !schemeLike.MatchString(rawURL) && !strings.Contains(rawURL, "?")
}

// Directory returns the absolute path of a target that is a directory.
func Directory(t Target) (path string, ok bool) {
	d, ok := t.(*directoryTarget)
	if !ok {
		return "", false
	}
	return d.root, true
}

func openDirectory(path string) (Target, error) {
	root, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	return &directoryTarget{root: root}, nil
}

// s3Location is where the objects of an archive are in S3.
type s3Location struct {
	bucket   string
	prefix   string // empty, or ending with a slash
	endpoint *url.URL
	region   string // empty: the bucket is asked
	url      string // as String shows it
}

// parseS3URL reads what follows s3://. The variables of the AWS tools fill in missing parameters.
func parseS3URL(rest string, getenv func(string) string) (s3Location, error) {
	secret := strings.TrimSpace(getenv("AWS_SECRET_ACCESS_KEY"))
	// A short secret, as of a test server, may well be a bucket's name too.
	if strings.Contains(rest, "@") || len(secret) >= 20 && strings.Contains(rest, secret) {
		return s3Location{}, errors.New("it contains credentials; " + credentialsHint)
	}
	if strings.Contains(rest, "\r") {
		return s3Location{}, errors.New("it " + CarriageReturnHint)
	}

	path, query, _ := strings.Cut(rest, "?")
	bucket, prefix, _ := strings.Cut(path, "/")
	if s3utils.CheckValidBucketNameStrict(bucket) != nil {
		return s3Location{}, errors.New("s3:// must be followed by a bucket's name " +
			"of 3 to 63 lowercase letters, digits, dots and hyphens; give a server as ?endpoint=https://host")
	}
	prefix = strings.Trim(prefix, "/")
	if !validPrefix.MatchString(prefix) || prefix != "" && CheckName(prefix) != nil {
		return s3Location{}, errors.New("its prefix may contain only letters, digits and / _ . = + -, " +
			"and no part of it may be empty or begin with a dot")
	}

	parameters, err := url.ParseQuery(query)
	if err != nil {
		return s3Location{}, errors.New("its parameters must have the form ?endpoint=https://host&region=name")
	}
	for name, values := range parameters {
		if name != "endpoint" && name != "region" {
			return s3Location{}, errors.New("its only parameters are endpoint and region; " + credentialsHint)
		}
		if len(values) != 1 || values[0] == "" {
			return s3Location{}, fmt.Errorf("give the parameter %s once, and with a value", name)
		}
	}

	at := s3Location{bucket: bucket, url: "s3://" + rest}
	if prefix != "" {
		at.prefix = prefix + "/"
	}
	at.region = cmp.Or(parameters.Get("region"), getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION"))
	endpoint := cmp.Or(parameters.Get("endpoint"), getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"),
		amazonEndpoint(at.region))
	if strings.Contains(at.region+endpoint, "\r") {
		return s3Location{}, errors.New("AWS_REGION or AWS_ENDPOINT_URL " + CarriageReturnHint)
	}
	if !validRegion.MatchString(at.region) {
		return s3Location{}, errors.New("the region (the parameter, or AWS_REGION) must be a name such as eu-west-1")
	}
	at.endpoint, err = parseEndpoint(endpoint)
	return at, err
}

// amazonEndpoint is enough for the library, which finds the host of each region from it.
func amazonEndpoint(region string) string {
	if strings.HasPrefix(region, "cn-") {
		return "https://s3." + region + ".amazonaws.com.cn"
	}
	return "https://s3.amazonaws.com"
}

func parseEndpoint(endpoint string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSuffix(endpoint, "/"))
	valid := err == nil && (u.Scheme == "https" || u.Scheme == "http") &&
		(s3utils.IsValidDomain(u.Hostname()) || s3utils.IsValidIP(u.Hostname())) &&
		*u == url.URL{Scheme: u.Scheme, Host: u.Host}
	if !valid {
		return nil, errors.New("the endpoint (the parameter, or AWS_ENDPOINT_URL) " +
			"must be https://host[:port] or http://host[:port], without a path or credentials")
	}
	return u, nil
}
