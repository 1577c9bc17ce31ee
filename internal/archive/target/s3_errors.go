package target

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"

	"github.com/minio/minio-go/v7"
)

var errNotS3 = errors.New("its response is not that of an S3 server; check the endpoint's host and port")

// explainError turns a failure into a message that names the cause. It wraps only the end of ctx and
// fs.ErrNotExist for a missing object: a missing file of credentials must not look like one.
func (b *bucketTarget) explainError(ctx context.Context, verb, name string, err error) error {
	if err == nil {
		return nil
	}
	what := fmt.Sprintf("cannot %s s3://%s/%s%s", verb, b.bucket, b.prefix, name)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%s: %w", what, ctx.Err())
	case verb == "read" && minio.ToErrorResponse(err).Code == minio.NoSuchKey:
		return fmt.Errorf("%s: %w", what, fs.ErrNotExist)
	case verb == "read" && minio.ToErrorResponse(err).Code == "InvalidObjectState":
		return fmt.Errorf("%s: %w", what, ErrCold)
	}
	// A server may repeat what it was sent, and may send many lines.
	cause := strings.Join(strings.Fields(b.credentials.redactSecrets(b.describeS3ErrorCause(verb, err))), " ")
	explained := fmt.Errorf("%s: %.400s", what, cause)
	if isPermanentS3Error(err) {
		return permanentError{explained}
	}
	return explained
}

// permanentError is an error that only other settings or permissions can end.
type permanentError struct{ error }

// IsRefusal reports whether waiting is of no use after an error of a target, as with a wrong
// bucket or a missing permission.
func IsRefusal(err error) bool {
	_, refused := errors.AsType[permanentError](err)
	return refused || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EISDIR)
}

func isPermanentS3Error(err error) bool {
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		status := response.StatusCode
		busy := status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || response.Code == "RequestTimeout"
		return status >= 300 && status < 500 && !busy
	}
	_, noCredentials := errors.AsType[credentialsError](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, noBundle := errors.AsType[permanentError](err)
	return noCredentials || untrusted || noBundle || errors.Is(err, errNotS3) || errors.Is(err, http.ErrSchemeMismatch)
}

// permissions names what a policy must allow for each operation.
var permissions = map[string]string{
	"write":  "s3:PutObject",
	"read":   "s3:GetObject",
	"list":   "s3:ListBucket",
	"delete": "s3:DeleteObject",
}

func (b *bucketTarget) describeS3ErrorCause(verb string, err error) string {
	if _, ok := errors.AsType[credentialsError](err); ok {
		return err.Error()
	}
	response, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return fmt.Sprintf("the endpoint %s: %s", b.endpoint, describeConnectionError(err))
	}
	if b.unknownRegion && strings.Contains(b.bucket, ".") {
		return "in a region that is newer than this version of onced, the name of the bucket must have no dot"
	}

	source := b.credentials.sourceName()
	switch response.Code {
	case minio.NoSuchBucket:
		return fmt.Sprintf("the bucket %s does not exist at %s; create it, or correct the URL", b.bucket, b.endpoint)
	case minio.InvalidAccessKeyID:
		return fmt.Sprintf("%s does not know the access key ID from %s (%s)", b.endpoint, source, response.Code)
	case minio.SignatureDoesNotMatch:
		return fmt.Sprintf("the secret access key from %s is wrong, or a proxy has changed the request (%s)",
			source, response.Code)
	case "ExpiredToken", "InvalidToken":
		return fmt.Sprintf("the session token from %s has expired or is wrong (%s)", source, response.Code)
	case minio.AccessDenied:
		return fmt.Sprintf("access is denied to the credentials from %s, which need %s (%s)",
			source, permissions[verb], response.Error())
	case minio.RequestTimeTooSkewed:
		return fmt.Sprintf("the clock of this machine differs too much from that of %s (%s)", b.endpoint, response.Code)
	}

	if response.Region != "" && b.region != "" && response.Region != b.region {
		return fmt.Sprintf("the bucket is in the region %s, not in %s", response.Region, b.region)
	}
	if response.StatusCode == http.StatusMovedPermanently && b.region == "" {
		return fmt.Sprintf("the bucket is in another region: add region=%s to the URL, or allow s3:GetBucketLocation",
			cmp.Or(response.Region, "NAME"))
	}
	return fmt.Sprintf("%s responded with %d %s: %s", b.endpoint, response.StatusCode, response.Code, response.Error())
}

func describeConnectionError(err error) string {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // without the request's long URL
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "its certificate is signed by an unknown authority; " +
			"put that authority's certificate into a file, and name it in AWS_CA_BUNDLE"
	}
	if failed, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "its certificate is not valid: " + failed.Err.Error()
	}
	if failed, ok := errors.AsType[*net.DNSError](err); ok {
		return fmt.Sprintf("cannot resolve %s: %s", failed.Name, failed.Err)
	}
	if strings.HasPrefix(err.Error(), "Connection closed by foreign host") {
		return "it closed the connection"
	}
	return err.Error()
}
