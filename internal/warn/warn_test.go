package warn

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
)

func TestOnceLimitsRememberedCausesAndResetsAfterAnHour(t *testing.T) {
	var o Once
	reported := 0
	for i := range 6 * maxCauses {
		if o.First(strconv.Itoa(i / 2)) {
			reported++
		}
	}
	if reported != maxCauses || len(o.seen) != maxCauses {
		t.Errorf("%d causes, each twice: %d were reported as new and %d are remembered, want the limit of %d for both",
			3*maxCauses, reported, len(o.seen), maxCauses)
	}

	if o.newest = o.newest.Add(-silenceWhenFull); !o.First("later") || len(o.seen) != 1 {
		t.Errorf("a new cause after a full Once's silence: %d causes are remembered, "+
			"want it reported as new, and only it remembered", len(o.seen))
	}
}

func TestDefaultLoggerDropsInfoAndRepeatedWarningsButNoErrors(t *testing.T) {
	var out strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&out, nil)))
	l := Default()

	for i := range 4 {
		l.Info("news")
		l.Warn("mistake", "rule", strconv.Itoa(i%2), "cause", fmt.Errorf("try %d", i))
		l.Error("loss")
	}
	if s := out.String(); strings.Contains(s, "news") || strings.Count(s, "mistake") != 2 || strings.Count(s, "loss") != 4 {
		t.Errorf("the default logger wrote\n%s\nwant no info, each of the 2 distinct warnings once, and all 4 errors", s)
	}
}
