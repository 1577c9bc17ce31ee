package idem

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ReadDuration reads a duration from a JSON body. It is a string in the format of
// ParseDuration, or a whole number of milliseconds. present is false if v is null or
// the member is missing.
func ReadDuration(field string, v jsontext.Value, min, max time.Duration) (d time.Duration, present bool, err *Error) {
	switch {
	case v == nil || v.Kind() == 'n':
		return 0, false, nil
	case v.Kind() == '0':
		ms, fault := strconv.ParseInt(string(v), 10, 64)
		if fault != nil || ms < 0 || ms > max.Milliseconds() {
			return 0, true, invalidRequestError(fmt.Sprintf(
				"%s is %s: a number is a whole number of milliseconds, here at most %d",
				field, quoteForError(string(v)), max.Milliseconds()))
		}
		d = time.Duration(ms) * time.Millisecond
		if d < min {
			return 0, true, invalidRequestError(fmt.Sprintf("%s is %s ms, less than the shortest allowed, %s",
				field, v, FormatDuration(min)))
		}
		return d, true, nil
	case v.Kind() != '"':
		return 0, true, invalidRequestError(field + ` must be a duration such as "250ms" or "24h", or a number of milliseconds`)
	}
	s, fault := jsontext.AppendUnquote(nil, v)
	if fault != nil {
		return 0, true, invalidRequestError(field + " is not a well-formed string")
	}
	d, err = ParseDuration(field, string(s), min, max)
	return d, true, err
}

var daysPattern = regexp.MustCompile(`[0-9.]+d`)

// MeansForever reports whether s is a word that people try for a duration without an end.
func MeansForever(s string) bool {
	switch strings.ToLower(s) {
	case "forever", "for ever", "never", "always", "inf", "infinite", "infinity", "unlimited":
		return true
	}
	return false
}

// DurationOf is time.ParseDuration with one more unit: "d", a day of 24 hours.
func DurationOf(s string) (time.Duration, error) {
	plain := s
	if strings.Contains(s, "d") {
		plain = daysPattern.ReplaceAllStringFunc(s, func(part string) string {
			d, err := time.ParseDuration(strings.TrimSuffix(part, "d") + "h")
			if err != nil || d > math.MaxInt64/24 {
				return part // refused below
			}
			return strconv.FormatInt(int64(24*d), 10) + "ns"
		})
	}
	d, err := time.ParseDuration(plain)
	if err != nil {
		return 0, errors.New(`not a duration such as "250ms", "90s", "1h30m" or "7d"` + missingUnitHint(s))
	}
	return d, nil
}

// ParseDuration parses a duration such as "250ms", "90s", "1h30m" or "7d".
// It must be at least min and at most max. The error has CodeInvalidRequest and a
// detail that starts with field. Negative durations, numbers without a unit, and values
// that do not fit into a time.Duration (about 292 years) are refused.
func ParseDuration(field, s string, min, max time.Duration) (time.Duration, *Error) {
	d, err := DurationOf(s)
	switch {
	case err != nil:
		return 0, invalidRequestError(field + " is " + quoteForError(s) + ", " + err.Error())
	case d < 0 || strings.HasPrefix(s, "-"):
		return 0, invalidRequestError(field + " is " + quoteForError(s) + ": a duration cannot be negative")
	case d < min:
		return 0, invalidRequestError(fmt.Sprintf("%s is %s, less than the shortest allowed, %s",
			field, quoteForError(s), FormatDuration(min)))
	case d > max:
		return 0, invalidRequestError(fmt.Sprintf("%s is %s, more than the longest allowed, %s",
			field, quoteForError(s), FormatDuration(max)))
	}
	return d, nil
}

// missingUnitHint returns a hint for common mistakes.
func missingUnitHint(s string) string {
	if _, err := strconv.ParseFloat(s, 64); err == nil {
		return ": the unit is missing"
	}
	return ""
}

// FormatDuration formats d like time.Duration.String, but without the parts that are
// zero: "24h" and not "24h0m0s". time.ParseDuration returns the same d.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	return strings.Replace(s, "h0m", "h", 1)
}

// quoteForError quotes a refused value for use in an error, in ASCII and shortened.
func quoteForError(s string) string {
	const longest = 40
	if len(s) > longest {
		return strconv.QuoteToASCII(s[:longest]) + "..."
	}
	return strconv.QuoteToASCII(s)
}
