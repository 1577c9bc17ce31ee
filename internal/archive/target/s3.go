package target

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// maxObjectSize is the most that S3 takes in one request. The state's files are far smaller.
// An upload in parts would leave parts behind after a crash, which are billed and not listed.
const maxObjectSize = 5 << 30

// bucketTarget keeps objects in S3.
type bucketTarget struct {
	s3Location
	client        minio.Core
	credentials   *credentialsProvider
	transport     *stallTimeoutTransport
	unknownRegion bool // see amazonHostForNewRegion
}

func openBucket(at s3Location) (Target, error) {
	b := &bucketTarget{s3Location: at, transport: newStallTimeoutTransport()}
	b.credentials = newCredentialsProvider(b.transport, at.region)
	client, err := minio.New(at.endpoint.Host, &minio.Options{
		Creds:      credentials.New(b.credentials),
		Secure:     at.endpoint.Scheme == "https",
		Region:     at.region,
		Transport:  b.transport,
		MaxRetries: 3,
	})
	if err != nil {
		return nil, errors.New("the archive's URL is not valid: the endpoint has no valid host")
	}
	// As the AWS tools do, because only the plain host names lead to a private endpoint.
	dualstack := isEnvTrue("AWS_USE_DUALSTACK_ENDPOINT")
	client.SetS3EnableDualstack(dualstack)
	if host := amazonHostForNewRegion(at, dualstack); host != "" {
		client.SetS3TransferAccelerate(host) // the only host that the library takes as it is
		b.unknownRegion = true
	}
	b.client = minio.Core{Client: client}
	return b, nil
}

func isEnvTrue(variable string) bool { return strings.EqualFold(os.Getenv(variable), "true") }

func (b *bucketTarget) String() string { return b.url }

// callWithCredentials runs one operation with current credentials, and explains its failure.
func (b *bucketTarget) callWithCredentials(ctx context.Context, verb, name string, operation func() error) error {
	err := b.credentials.refresh(ctx)
	if err == nil {
		err = operation()
	}
	return b.explainError(ctx, verb, name, err)
}

func (b *bucketTarget) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := CheckName(name); err != nil {
		return err
	}
	if size > maxObjectSize {
		return fmt.Errorf("%s has %d bytes, and an object in S3 may have 5 GiB", name, size)
	}

	// With the digest, the server refuses an upload that was cut or changed. Buckets with Object Lock demand it.
	digest := md5.New()
	buffer := make([]byte, max(1, min(size, 256<<10)))
	for offset := int64(0); offset < size && ctx.Err() == nil; offset += syncEvery {
		if err := copySection(digest, content, offset, min(syncEvery, size-offset), buffer); err != nil {
			return err
		}
	}
	sum := base64.StdEncoding.EncodeToString(digest.Sum(nil))

	return b.callWithCredentials(ctx, "write", name, func() error {
		// The alternative, a body in signed chunks, is one that not every server reads.
		options := minio.PutObjectOptions{DisableContentSha256: true}
		stored, err := b.client.PutObject(ctx, b.bucket, b.prefix+name,
			io.NewSectionReader(content, 0, size), size, sum, "", options)
		if err == nil && stored.ETag == "" {
			return errNotS3
		}

		// A locked bucket refuses a second write, also if the response to the first was lost.
		status := minio.ToErrorResponse(err).StatusCode
		if status/100 == 4 && b.hasIdenticalObject(ctx, name, size, digest.Sum(nil)) {
			return nil
		}
		return err
	})
}

// hasIdenticalObject reports whether an object has that size and MD5. It reads the object, because the ETag of
// an encrypted one is not its MD5.
func (b *bucketTarget) hasIdenticalObject(ctx context.Context, name string, size int64, sum []byte) bool {
	body, info, _, err := b.client.GetObject(ctx, b.bucket, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return false
	}
	defer body.Close()
	if info.Size != size {
		return false
	}
	digest := md5.New()
	_, err = io.Copy(digest, body)
	return err == nil && bytes.Equal(digest.Sum(nil), sum)
}

func (b *bucketTarget) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	d := &resumableDownload{ctx: ctx, from: b, name: name}
	if err := d.openAtOffset(); err != nil {
		return nil, err
	}
	return d, nil
}

// resumableDownload reads an object, and resumes where a connection breaks, as long as each connection
// has delivered some bytes.
type resumableDownload struct {
	ctx  context.Context
	from *bucketTarget
	name string

	body   io.ReadCloser
	etag   string
	began  int64 // the offset at which body began
	offset int64
	err    error
}

func (d *resumableDownload) openAtOffset() error {
	var options minio.GetObjectOptions
	if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	return d.from.callWithCredentials(d.ctx, "read", d.name, func() error {
		body, info, header, err := d.from.client.GetObject(d.ctx, d.from.bucket, d.from.prefix+d.name, options)
		if err != nil {
			return err
		}
		resumes := strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", d.offset))
		if d.offset > 0 && (info.ETag != d.etag || !resumes) {
			_ = body.Close()
			return errors.New("the connection broke, and the download could not be resumed")
		}
		d.body, d.etag, d.began = body, info.ETag, d.offset
		return nil
	})
}

func (d *resumableDownload) Read(p []byte) (int, error) {
	for d.err == nil {
		n, err := d.body.Read(p)
		d.offset += int64(n)
		switch {
		case err == nil || err == io.EOF:
			return n, err
		case d.offset == d.began:
			d.err = d.from.explainError(d.ctx, "read", d.name, err)
		default:
			_ = d.body.Close()
			d.err = d.openAtOffset()
		}
		if n > 0 {
			return n, nil
		}
	}
	return 0, d.err
}

func (d *resumableDownload) Close() error { return d.body.Close() }

func (b *bucketTarget) List(ctx context.Context, prefix string, each func(Object) error) error {
	return b.ListAfter(ctx, prefix, "", each)
}

func (b *bucketTarget) Folders(ctx context.Context, prefix string) (names []string, err error) {
	err = b.callWithCredentials(ctx, "list", prefix, func() error {
		for found := range b.client.ListObjectsIter(ctx, b.bucket, minio.ListObjectsOptions{Prefix: b.prefix + prefix}) {
			if found.Err != nil {
				return found.Err
			}
			name, isFolder := strings.CutSuffix(strings.TrimPrefix(found.Key, b.prefix+prefix), "/")
			if isFolder && CheckName(name) == nil {
				names = append(names, name)
			}
		}
		return ctx.Err()
	})
	return names, err
}

func (b *bucketTarget) ListAfter(ctx context.Context, prefix, after string, each func(Object) error) error {
	var stopped error
	err := b.callWithCredentials(ctx, "list", prefix, func() error {
		options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}
		if after != "" {
			options.StartAfter = b.prefix + after
		}
		for found := range b.client.ListObjectsIter(ctx, b.bucket, options) {
			if found.Err != nil {
				return found.Err
			}

			name := strings.TrimPrefix(found.Key, b.prefix)
			if CheckName(name) != nil {
				continue // such as the marker that a console makes for a folder
			}
			cold := found.StorageClass == "GLACIER" || found.StorageClass == "DEEP_ARCHIVE"
			if stopped = each(Object{Name: name, Size: found.Size, Modified: found.LastModified, Cold: cold}); stopped != nil {
				return nil
			}
		}
		return ctx.Err() // the library ends a canceled listing as if it were complete
	})

	if stopped != nil {
		return stopped
	}
	return err
}

func (b *bucketTarget) Delete(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	return b.callWithCredentials(ctx, "delete", name, func() error {
		err := b.client.RemoveObject(ctx, b.bucket, b.prefix+name, minio.RemoveObjectOptions{})
		if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
			return nil
		}
		return err
	})
}
