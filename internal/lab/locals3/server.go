// Package locals3 runs real S3 servers on loopback, for tests and fault runs.
package locals3

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/onced/onced/internal/localcluster"
)

// The bucket of an S3 server, and its credentials. ReaderKeyID has the same secret, and may only read and list.
const (
	Bucket      = "archive"
	AccessKeyID = "TESTWRITERKEYID"
	ReaderKeyID = "TESTREADERKEYID"
	SecretKey   = "test/secret+of/the/server/on/loopback"
)

// Server is an S3 server on loopback that demands credentials.
type Server struct {
	Endpoint string // http://127.0.0.1:PORT
	Process  *localcluster.Process
}

// URL names a prefix of the server's bucket.
func (s *Server) URL(prefix string) string {
	return fmt.Sprintf("s3://%s/%s?endpoint=%s", Bucket, prefix, s.Endpoint)
}

// Env returns the variables that give a process the server's credentials, and turn off instance metadata.
func (s *Server) Env() []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + AccessKeyID,
		"AWS_SECRET_ACCESS_KEY=" + SecretKey,
		"AWS_SESSION_TOKEN=",
		"AWS_EC2_METADATA_DISABLED=true",
	}
}

// Setenv sets the variables of Env for this process and its children. The test cannot be parallel.
func (s *Server) Setenv(t interface{ Setenv(name, value string) }) {
	for _, variable := range s.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// Start runs the program weed in dir, which must exist, and returns once its empty bucket takes
// objects. scripts/install/seaweedfs.sh finds the program. The caller must kill the server's process.
func Start(ctx context.Context, weed, dir string) (*Server, error) {
	identities := fmt.Sprintf(`{"identities": [
		{"name": "writer", "credentials": [{"accessKey": %q, "secretKey": %[3]q}], "actions": ["Admin", "Read", "Write", "List"]},
		{"name": "reader", "credentials": [{"accessKey": %[2]q, "secretKey": %[3]q}], "actions": ["Read", "List"]}]}`,
		AccessKeyID, ReaderKeyID, SecretKey)
	if err := os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600); err != nil {
		return nil, err
	}

	cmd := exec.Command(weed, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=1024",
		"-volume.max=64", "-volume.minFreeSpace=100MiB",
		"-filer.localSocket=filer.sock", "-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0")
	port, err := localcluster.FreePorts(8)
	if err != nil {
		return nil, err
	}
	for i, part := range []string{"s3", "master", "volume", "filer"} {
		cmd.Args = append(cmd.Args, "-"+part+".port="+strconv.Itoa(port+2*i), "-"+part+".port.grpc="+strconv.Itoa(port+2*i+1))
	}
	return startServer(ctx, "SeaweedFS", cmd, dir, port)
}

// StartRclone is Start for the S3 server of rclone, which scripts/install/rclone.sh finds. It does not know ReaderKeyID.
func StartRclone(ctx context.Context, rclone, dir string) (*Server, error) {
	port, err := localcluster.FreePorts(1)
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(filepath.Join(dir, "buckets"), 0o700); err != nil {
		return nil, err
	}
	cmd := exec.Command(rclone, "serve", "s3", "buckets",
		"--addr", localcluster.Address(port), "--auth-key", AccessKeyID+","+SecretKey)
	return startServer(ctx, "rclone", cmd, dir, port)
}

func startServer(ctx context.Context, name string, cmd *exec.Cmd, dir string, port int) (*Server, error) {
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + dir, "TMPDIR=" + dir, "AWS_EC2_METADATA_DISABLED=true"}
	process, err := localcluster.StartLogged(filepath.Join(dir, filepath.Base(cmd.Path)+".log"), cmd)
	if err != nil {
		return nil, err
	}

	address := localcluster.Address(port)
	if err := makeBucket(ctx, address, process); err != nil {
		process.Kill()
		return nil, fmt.Errorf("%s does not start: %w", name, err)
	}
	return &Server{Endpoint: "http://" + address, Process: process}, nil
}

// makeBucket returns once the bucket takes an object.
func makeBucket(ctx context.Context, address string, server *localcluster.Process) error {
	client, err := minio.New(address, &minio.Options{
		Creds:      credentials.NewStaticV4(AccessKeyID, SecretKey, ""),
		Region:     "us-east-1",
		MaxRetries: 1,
	})
	if err != nil {
		return err
	}
	return localcluster.Await(ctx, 2*time.Minute, func() error {
		time.Sleep(50 * time.Millisecond) // leaves the processor to the server
		_ = client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{})
		if _, err := client.PutObject(ctx, Bucket, "ready", strings.NewReader("ready"), 5, minio.PutObjectOptions{}); err != nil {
			return err
		}
		return client.RemoveObject(ctx, Bucket, "ready", minio.RemoveObjectOptions{})
	}, server)
}
