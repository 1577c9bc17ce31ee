package outcomefile

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

// logTimeLayouts are the times of ISO 8601 and databases, of nginx and Apache, and of Django. None
// can confuse the day with the month. Go reads a fraction after the seconds in each.
var logTimeLayouts = []string{
	time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05",
	"2006-01-02T15:04:05 Z07:00", "2006-01-02T15:04:05 Z0700", "2006-01-02T15:04:05 UTC",
	"02/Jan/2006:15:04:05 Z0700", "02/Jan/2006 15:04:05",
}

// unixTime matches the seconds since 1970, with a fraction or in a smaller unit.
var unixTime = regexp.MustCompile(`^([12]\d{9})(?:[.,]\d+|(?:\d{3}){0,3})$`)

// parseLogTime returns the time of a row of a log, or zero if it cannot be read. A time without a
// zone counts as UTC, so only the difference between two times of one log has a meaning.
func parseLogTime(text string) time.Time {
	text = strings.Trim(text, "[]' \t")
	if text == "" {
		return time.Time{}
	}
	if m := unixTime.FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64) // ten digits fit
		return time.Unix(seconds, 0)
	}

	if day := len(time.DateOnly); len(text) > day && text[day] == ' ' {
		text = text[:day] + "T" + text[day+1:]
	}
	for _, layout := range logTimeLayouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at
		}
	}
	return time.Time{}
}
