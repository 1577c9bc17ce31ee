package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/onced/onced/internal/fsguard"
)

// credentialsProvider finds the credentials for S3 where the AWS tools do, and in their order. The library's own chain
// hides why a source failed, goes on without credentials, and ignores AWS_EC2_METADATA_DISABLED.
type credentialsProvider struct {
	guard   fsguard.Guard // the library reads files and asks services without a context
	file    *credentials.Credentials
	role    *credentials.Credentials
	roleVia string // empty if no service may be asked
	current atomic.Pointer[foundCredentials]
}

type foundCredentials struct {
	credentials.Value
	source string
}

// credentialsError says why there are no credentials.
type credentialsError struct{ error }

const (
	fromVariables   = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	fromWebIdentity = "the web identity in AWS_WEB_IDENTITY_TOKEN_FILE"
	fromContainer   = "the container's credentials service"
	fromInstance    = "the instance metadata service"
)

func newCredentialsProvider(t *stallTimeoutTransport, region string) *credentialsProvider {
	k := &credentialsProvider{file: credentials.NewFileAWSCredentials(sharedCredentialsPath(), "")}
	// These services are local, and must not be asked through a proxy.
	role := &credentials.IAM{
		Region: region,
		Client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * time.Second},
	}
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		k.roleVia = fromWebIdentity
		role.Endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))
		role.Client = &http.Client{Transport: t}
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" || os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		k.roleVia = fromContainer
	case !isEnvTrue("AWS_EC2_METADATA_DISABLED"):
		k.roleVia = fromInstance
		role.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	k.role = credentials.New(role)
	k.current.Store(&foundCredentials{})
	return k
}

func sharedCredentialsPath() string {
	home, _ := os.UserHomeDir()
	return cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(cmp.Or(home, "/"), ".aws", "credentials"))
}

// refresh makes the credentials current. A file is read each time, and those of a role are kept until they near their end.
func (p *credentialsProvider) refresh(ctx context.Context) error {
	found, err := fsguard.Get(ctx, &p.guard, "credentials", func(string) (foundCredentials, error) {
		return p.lookUpCredentials()
	})
	if errors.Is(err, fsguard.ErrTimeout) {
		err = errors.New("the file or service that has the credentials does not respond")
	}
	if err != nil {
		return credentialsError{err}
	}
	// A file from which a variable is filled often ends with a newline.
	found.AccessKeyID = strings.TrimSpace(found.AccessKeyID)
	found.SecretAccessKey = strings.TrimSpace(found.SecretAccessKey)
	found.SessionToken = strings.TrimSpace(found.SessionToken)
	if found.AccessKeyID == "" || found.SecretAccessKey == "" {
		return credentialsError{fmt.Errorf(
			"the credentials from %s lack the access key ID or the secret access key", found.source)}
	}
	p.current.Store(&found)
	return nil
}

func (p *credentialsProvider) lookUpCredentials() (foundCredentials, error) {
	value, _ := new(credentials.EnvAWS).Retrieve()
	if value.AccessKeyID != "" || value.SecretAccessKey != "" {
		return foundCredentials{value, fromVariables}, nil
	}
	if p.roleVia != fromWebIdentity {
		if found, there, err := p.readAWSCredentialsFile(); there {
			return found, err
		}
	}
	const none = "there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE"
	if p.roleVia == "" {
		return foundCredentials{}, errors.New(none)
	}
	value, err := p.role.GetWithContext(nil)
	switch {
	case err != nil && p.roleVia == fromInstance:
		return foundCredentials{}, fmt.Errorf("%s (%s has none: %s)", none, p.roleVia, describeConnectionError(err))
	case err != nil:
		return foundCredentials{}, fmt.Errorf("cannot get credentials from %s: %s", p.roleVia, describeConnectionError(err))
	}
	return foundCredentials{value, p.roleVia}, nil
}

// readAWSCredentialsFile reads the shared file. Unless a variable asks for it, a file without the profile counts as not there.
func (p *credentialsProvider) readAWSCredentialsFile() (found foundCredentials, there bool, err error) {
	asked := os.Getenv("AWS_SHARED_CREDENTIALS_FILE") != "" || os.Getenv("AWS_PROFILE") != ""
	source := fmt.Sprintf("the profile %s in %s", cmp.Or(os.Getenv("AWS_PROFILE"), "default"), sharedCredentialsPath())
	value, err := p.file.GetWithContext(nil)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return foundCredentials{}, asked, fmt.Errorf("cannot read %s: %w", source, failed)
	}
	if err != nil {
		// The parser's error quotes a line, which may be the secret.
		return foundCredentials{}, asked, fmt.Errorf("cannot read %s: "+
			"the profile is missing, the file is malformed, or its credential_process failed", source)
	}
	return foundCredentials{value, source}, asked || value.AccessKeyID != "", nil
}

func (p *credentialsProvider) sourceName() string { return p.current.Load().source }

// redactSecrets removes the credentials from a message, and the ID too, because the two may have been swapped.
func (p *credentialsProvider) redactSecrets(message string) string {
	found := p.current.Load()
	for _, secret := range []string{found.SessionToken, found.SecretAccessKey, found.AccessKeyID} {
		if len(secret) >= 8 { // a shorter one would match ordinary words
			message = strings.ReplaceAll(message, secret, "[redacted]")
		}
	}
	return message
}

// The next three methods give the library what refresh has found.

func (p *credentialsProvider) Retrieve() (credentials.Value, error) {
	return p.current.Load().Value, nil
}

func (p *credentialsProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

func (p *credentialsProvider) IsExpired() bool { return true }
