package archive

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestParseSettingsValidatesArchiveFlags(t *testing.T) {
	t.Parallel()
	data, _ := filepath.Abs("data")
	for _, c := range []struct{ url, keep, baseEvery, dataDir, refusal string }{
		{"data", "", "", "data", "is in --data-dir"},
		{"data/archive", "", "", data, "is in --data-dir"},
		{"file://" + data + "/x/../y", "", "", "data/", "is in --data-dir"},
		{"archive", "", "", "", "needs --data-dir"},
		{"s3:/bucket", "", "", "data", "--archive: the archive's URL is not valid"},
		{"archive", "59m", "", "data", "--archive-keep"},
		{"archive", "48", "", "data", "--archive-keep"},
		{"archive", "", "0s", "data", "ONCED_ARCHIVE_BASE_EVERY"},
		{"archive", "5s", "1s", "data", ""},
	} {
		_, err := ParseSettings(c.url, c.keep, c.baseEvery, c.dataDir)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("ParseSettings(%+v): err = %v, want the refusal %q (empty means none)", c, err, c.refusal)
		}
	}
	s, err := ParseSettings("data-archive", DefaultKeep, "", "data")
	if err != nil || s.Keep != defaultKeep || s.BaseEvery != time.Hour || s.Target.String() != data+"-archive" {
		t.Errorf("settings for a directory beside the data = %+v, %v; want its absolute path and the defaults", s, err)
	}
	if s, err := ParseSettings("", DefaultKeep, "", ""); s != nil || err != nil {
		t.Errorf("settings without a URL = %+v, %v; want nil and no error", s, err)
	}
}
