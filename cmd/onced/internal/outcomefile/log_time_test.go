package outcomefile

import (
	"strings"
	"testing"
	"time"
)

func TestLogTimesAreReadAsServersWriteThem(t *testing.T) {
	want := time.Date(2026, 5, 3, 4, 10, 0, 0, time.UTC)
	for _, text := range []string{
		"2026-05-03T04:10:00Z", "2026-05-03T06:10:00.123456+02:00", "2026-05-03T06:10:00+0200", "2026-05-03 04:10:00,123",
		"2026-05-03 06:10:00.5+02", "2026-05-03 06:10:00 +0200", "2026-05-03 04:10:00 UTC", "[03/May/2026:06:10:00 +0200]",
		"03/May/2026 04:10:00", "1777781400", "1777781400.123", "1777781400123", "1777781400123456789",
	} {
		if got := parseLogTime(text); !got.Truncate(time.Second).Equal(want) {
			t.Errorf("parseLogTime(%q) = %v, want %v", text, got, want)
		}
	}
	for _, text := range []string{"", "0.012", "05/03/2026 04:10:00", "04:10:00", "2026-05-03", "1.77778E+09", "20260503041000"} {
		if got := parseLogTime(text); !got.IsZero() {
			t.Errorf("parseLogTime(%q) = %v, want none", text, got)
		}
	}
}

func TestALogsTimeIsOptionalAndMayBeOfAnyType(t *testing.T) {
	const row = `{"request_id":"r","customer":"","key":"k","route":"POST /","status":201`
	for log, hasTime := range map[string]bool{
		row + `}`:                      false,
		row + `,"time":{"total":3}}`:   false,
		row + `,"time":1777781400.25}`: true,
		row + `,"time":0.3,"timestamp":"2026-05-03T04:10:00Z"}`:                   true,
		"Time,request_id,customer,key,route,status\n1777781400,r,,k,POST /,201\n": true,
	} {
		var got []Request
		err := ReadLog(strings.NewReader(log), func(r Request) { got = append(got, r) })
		if err != nil || len(got) != 1 || got[0].Time.IsZero() == hasTime {
			t.Errorf("ReadLog(%s) = %+v, %v; want one request, with a time: %v", log, got, err, hasTime)
		}
	}
}
