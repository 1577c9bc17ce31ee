package textfile

import "strings"

// LookalikeHint names a character in a line that looks right in an editor, and that parsers refuse.
// The result is "", or is meant to follow the parser's message. Lines count from 1.
func LookalikeHint(text []byte, line int) string {
	lines := strings.Split(string(text), "\n")
	switch s := lines[min(max(line, 1), len(lines))-1]; {
	case strings.Contains(s, "\u00a0"):
		return " (the line has a no-break space: use a plain one)"
	case strings.Contains(strings.TrimSuffix(s, "\r"), "\r"):
		return " (lines end with CR alone: save the file with LF or CRLF)"
	case strings.ContainsAny(s, "“”„‘’"):
		return " (the line has curly quotes: use straight ones)"
	}
	return ""
}
