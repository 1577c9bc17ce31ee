package archive

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestWriterArchivesToRealS3OrReportsWhyItCannot(t *testing.T) {
	targettest.SkipUnlessS3IsEnabled(t)
	t.Run("SeaweedFS", func(t *testing.T) { checkWriterOnS3Server(t, targettest.StartS3(t), "s3:PutObject") })
	t.Run("rclone", func(t *testing.T) {
		checkWriterOnS3Server(t, targettest.StartRclone(t), "does not know the access key")
	})
}

func checkWriterOnS3Server(t *testing.T, server *targettest.S3, readOnlyCause string) {
	const wrongSecret = "a-wrong-secret-of-some-length"
	for name, c := range map[string]struct{ bucket, keyID, secret, cause string }{
		"all is right":    {targettest.Bucket, targettest.AccessKeyID, targettest.SecretKey, ""},
		"a wrong bucket":  {"no-such-bucket", targettest.AccessKeyID, targettest.SecretKey, "the bucket no-such-bucket does not exist"},
		"a wrong secret":  {targettest.Bucket, targettest.AccessKeyID, wrongSecret, "the secret access key from"},
		"a read-only key": {targettest.Bucket, targettest.ReaderKeyID, targettest.SecretKey, readOnlyCause},
	} {
		t.Run(name, func(t *testing.T) {
			server.Setenv(t)
			t.Setenv("AWS_ACCESS_KEY_ID", c.keyID)
			t.Setenv("AWS_SECRET_ACCESS_KEY", c.secret)
			url := strings.Replace(server.URL(strings.ReplaceAll(name, " ", "-")), "s3://"+targettest.Bucket, "s3://"+c.bucket, 1)
			f := &writerFixture{T: t, node: &fakeNode{t: t, dir: t.TempDir()}, dataDir: t.TempDir()}
			settings, err := ParseSettings(url, DefaultKeep, "", f.dataDir)
			if err != nil {
				t.Fatal(err)
			}
			f.settings = *settings
			f.node.setTableFiles("a", "b")
			f.node.appendKeyCommit()
			var logged nodetest.Output
			f.Writer = NewWriter(f.settings, "n1", f.dataDir, f.node, slog.New(slog.NewTextHandler(&logged, nil)))
			var running sync.WaitGroup
			running.Go(func() { f.Writer.Run(t.Context()) })
			t.Cleanup(running.Wait)

			if c.cause != "" {
				nodetest.Eventually(t, "the log and the status name the cause", func() bool {
					return strings.Contains(logged.String(), c.cause) && strings.Contains(fmt.Sprint(f.Status().Err), c.cause)
				})
				if said := fmt.Sprint(logged.String(), f.Status()); strings.Contains(said, c.secret) {
					t.Errorf("the log or the status reveals the secret access key: %s", said)
				}
				return
			}
			nodetest.Eventually(t, "the first base is archived", func() bool { return f.Status().Index == 1 })
			last := f.node.appendKeyCommit()
			nodetest.Eventually(t, "the next entry is archived", func() bool { return f.Status().Index == last })
			if f.restorableIndex() != last || len(f.verifiedSegments()) != 1 {
				t.Errorf("a restore from the bucket would reach index %d, want %d with one segment",
					f.restorableIndex(), last)
			}
		})
	}
}
