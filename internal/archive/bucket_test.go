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

func TestAWriterWithARealBucketArchivesOrNamesTheCause(t *testing.T) {
	targettest.SkipUnlessS3IsEnabled(t)
	t.Run("SeaweedFS", func(t *testing.T) { archivesOrNamesTheCause(t, targettest.StartS3(t), "s3:PutObject") })
	t.Run("rclone", func(t *testing.T) {
		archivesOrNamesTheCause(t, targettest.StartRclone(t), "does not know the access key")
	})
}

func archivesOrNamesTheCause(t *testing.T, server *targettest.S3, readerIsTold string) {
	const wrongSecret = "a-wrong-secret-of-some-length"
	for name, c := range map[string]struct{ bucket, keyID, secret, cause string }{
		"all is right":    {targettest.Bucket, targettest.AccessKeyID, targettest.SecretKey, ""},
		"a wrong bucket":  {"no-such-bucket", targettest.AccessKeyID, targettest.SecretKey, "the bucket no-such-bucket does not exist"},
		"a wrong secret":  {targettest.Bucket, targettest.AccessKeyID, wrongSecret, "the secret access key from"},
		"a read-only key": {targettest.Bucket, targettest.ReaderKeyID, targettest.SecretKey, readerIsTold},
	} {
		t.Run(name, func(t *testing.T) {
			server.Setenv(t)
			t.Setenv("AWS_ACCESS_KEY_ID", c.keyID)
			t.Setenv("AWS_SECRET_ACCESS_KEY", c.secret)
			url := strings.Replace(server.URL(strings.ReplaceAll(name, " ", "-")), "s3://"+targettest.Bucket, "s3://"+c.bucket, 1)
			r := &rig{T: t, node: &fakeNode{t: t, dir: t.TempDir()}, dataDir: t.TempDir()}
			settings, err := ParseSettings(url, DefaultKeep, "", r.dataDir)
			if err != nil {
				t.Fatal(err)
			}
			r.settings = *settings
			r.node.setTables("a", "b")
			r.node.decide()
			var logged nodetest.Output
			r.Writer = NewWriter(r.settings, "n1", r.dataDir, r.node, slog.New(slog.NewTextHandler(&logged, nil)))
			var running sync.WaitGroup
			running.Go(func() { r.Writer.Run(t.Context()) })
			t.Cleanup(running.Wait)

			if c.cause != "" {
				nodetest.Eventually(t, "the log and the status name the cause", func() bool {
					return strings.Contains(logged.String(), c.cause) && strings.Contains(fmt.Sprint(r.Status().Err), c.cause)
				})
				if said := fmt.Sprint(logged.String(), r.Status()); strings.Contains(said, c.secret) {
					t.Errorf("the log or the status reveals the secret access key: %s", said)
				}
				return
			}
			nodetest.Eventually(t, "the first base is archived", func() bool { return r.Status().Index == 1 })
			last := r.node.decide()
			nodetest.Eventually(t, "the next entry is archived", func() bool { return r.Status().Index == last })
			if r.reach() != last || len(r.segments()) != 1 {
				t.Errorf("a restore from the bucket would reach index %d, want %d with one segment", r.reach(), last)
			}
		})
	}
}
