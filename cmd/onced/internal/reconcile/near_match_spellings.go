package reconcile

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// A false near match costs an operator a manual check. A missed one runs the work twice. So these
// functions err on the side of a match.

// normalizeForMatching returns a text in lower case, without accents, punctuation, spaces and
// leading zeros. A text that has only punctuation becomes empty.
func normalizeForMatching(text string) string {
	if !isASCII(text) {
		text = strings.ReplaceAll(strings.ToLower(norm.NFKD.String(text)), "ß", "ss")
	}
	out := make([]byte, 0, len(text))
	leadingZero := false // out ends with a zero that begins a number
	for _, r := range text {
		digit := unicode.IsDigit(r)
		if !digit && !unicode.IsLetter(r) {
			continue
		}
		if leadingZero && (digit || len(out) == 1) {
			out = out[:len(out)-1]
		}
		leadingZero = r == '0' && (len(out) == 0 || !isDigit(out[len(out)-1]))
		out = utf8.AppendRune(out, unicode.ToLower(unicode.ToUpper(r)))
	}
	return string(out)
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf })
}

const months = `(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*`

var (
	scientific = regexp.MustCompile(`^[^\pL1-9]*([1-9])(?:[.,](\d+))?[Ee]\+(\d{1,3})[^\pL\d]*$`)
	decimal    = regexp.MustCompile(`^[^\pL]*\d[.,]\d*0[^\pL\d]*$`)
	longNumber = regexp.MustCompile(`^[^\pL1-9]*(\d{12,})([.,]0+)?[^\pL\d]*$`)
	exponent   = regexp.MustCompile(`^\d+(\.\d+)?[Ee][-+]?\d+$`)
	lostCell   = regexp.MustCompile(`^(#(N/A|NV|NAME\?|DIV/0!|[A-Z]+!|##+)|Err:\d+|(?i:inf(inity)?|nan|none|null|undefined))$`)
	byteEscape = regexp.MustCompile(`\\+(x[0-9A-Fa-f]{2}|u[0-9A-Fa-f]{4})`)
	markup     = regexp.MustCompile(`\x1b\[[\d;]*m|<[^>]*>|\]\([^)]*\)|&#?\w+;`)
	padding    = regexp.MustCompile(`\b0+(\d)`)

	// evaluated matches a key that a spreadsheet may replace with quite another text: a
	// formula, a date, a time, a fraction or a truth value.
	evaluated = regexp.MustCompile(`(?i)^([-=+@].*|true|false|\d{1,4}([-/.:]\d{1,2}){1,2}(\d\d)?([ T][\d:.]+Z?)?|` +
		`[-\d /.]*` + months + `[-\d /.,]+|[-\d /.]+` + months + `|[\d.]+%|\d+(\.\d+)?e-?\d+)$`)

	// cellValue matches what a spreadsheet makes of such a key.
	cellValue = regexp.MustCompile(`(?i)^([-+\d /.,:%e]+|[-\d /.,]*\pL{3,9}\.?[-\d /.,]+|[-\d /.]+\pL{3,9}|` +
		`[-\d /.:]+[ap]m|true|false|wahr|falsch)$`)
)

// isErrorOrNullCell reports whether a cell has an error or a placeholder in place of its text.
func isErrorOrNullCell(cell string) bool { return lostCell.MatchString(cell) }

// alternativeSpellings returns a key and the other texts that it may stand for, all normalized.
func alternativeSpellings(key string) []string {
	all := []string{normalizeForMatching(key)}
	add := func(other string) {
		if other != key && normalizeForMatching(other) != "" {
			all = append(all, normalizeForMatching(other))
		}
	}

	plain := key
	if strings.Contains(plain, "%") {
		if unescaped, err := url.PathUnescape(plain); err == nil {
			plain = unescaped
		}
	}
	if strings.Contains(plain, `\`) { // as nginx logs a quote, and JSON a letter
		plain = byteEscape.ReplaceAllString(plain, "")
	}
	add(plain)

	if !isASCII(plain) { // what a wrong encoding leaves intact
		all = append(all, normalizeForMatching(strings.Map(func(r rune) rune {
			if r >= utf8.RuneSelf {
				return -1
			}
			return r
		}, plain)))
	}

	if strings.Contains(key, "-0") || strings.Contains(key, "/0") || strings.Contains(key, ".0") {
		add(padding.ReplaceAllString(key, "$1"))
	}
	if decimal.MatchString(key) {
		add(strings.TrimRight(key, `0 "'`))
	}
	return all
}

// roundedNumberSpellings returns the spellings of a cell that may be a rounded number.
func roundedNumberSpellings(cell string) []string {
	if m := scientific.FindStringSubmatch(cell); m != nil {
		power, _ := strconv.Atoi(m[3])
		number, _ := strconv.ParseFloat(m[1]+"."+m[2]+"e"+m[3], 64)
		return []string{
			scientificNotationSpelling(m[1]+m[2], power+1),
			scientificNotationSpelling(strconv.FormatFloat(number, 'f', -1, 64), power+1),
		}
	}
	if m := longNumber.FindStringSubmatch(cell); m != nil { // rounded, and then written out
		number, _ := strconv.ParseFloat(m[1], 64)
		if digits := strconv.FormatFloat(number, 'f', -1, 64); strings.HasSuffix(digits, "0000") {
			return []string{scientificNotationSpelling(digits, len(digits))}
		}
	}
	return nil
}

// spellingsOfLedgerKey returns the alternative spellings of a row's key, also as a rounded number,
// without markup, and without a prefix or a suffix such as :live.
func spellingsOfLedgerKey(key string) []string {
	const separators = ":/|#_-. "
	all := append(alternativeSpellings(key), roundedNumberSpellings(key)...)
	if strings.ContainsAny(key, "\x1b<]&") { // copied from a terminal or a page
		all = append(all, normalizeForMatching(markup.ReplaceAllString(key, "")))
	}
	if first := strings.IndexAny(key, separators); first >= 0 {
		all = append(all, normalizeForMatching(key[first+1:]), normalizeForMatching(key[:strings.LastIndexAny(key, separators)]))
	}
	if first := strings.IndexByte(key, ':'); first >= 0 {
		all = append(all, normalizeForMatching(key[:first]), normalizeForMatching(key[strings.LastIndexByte(key, ':')+1:]))
	}
	return all
}

// exactDigits is how many digits of a number a spreadsheet keeps.
const exactDigits = 15

// spellingsOfUncertainKey returns the alternative spellings of an uncertain key, and what a
// spreadsheet or a program makes of it if it takes the key for a number.
func spellingsOfUncertainKey(key string) []string {
	all := alternativeSpellings(key)
	if mode := strings.LastIndexByte(key, ':'); mode >= 0 && (key[mode:] == ":live" || key[mode:] == ":test") {
		all = append(all, normalizeForMatching(key[:mode]))
	}
	if number, err := strconv.ParseFloat(key, 64); err == nil && exponent.MatchString(key) {
		key = strconv.FormatFloat(number, 'f', -1, 64)
		all = append(all, normalizeForMatching(key))
	}

	digits := strings.TrimLeft(key, "-+0")
	if digits == "" || strings.Trim(digits, "0123456789") != "" {
		return all
	}
	all = append(all, scientificNotationSpelling(digits, len(digits)))
	for kept := 1; kept < len(digits) && kept <= exactDigits+2; kept++ {
		zeros := strings.Repeat("0", len(digits)-kept)
		head, _ := strconv.ParseUint(digits[:kept], 10, 64)
		down, up := digits[:kept]+zeros, strconv.FormatUint(head+1, 10)+zeros
		all = append(all, scientificNotationSpelling(down, len(down)), scientificNotationSpelling(up, len(up)))
		if kept >= exactDigits {
			all = append(all, down, up)
		}
	}

	if number, err := strconv.ParseFloat(digits, 64); err == nil && len(digits) > exactDigits { // as a program's float
		exact, shortest := strconv.FormatFloat(number, 'f', 0, 64), strconv.FormatFloat(number, 'f', -1, 64)
		all = append(all, exact, shortest, scientificNotationSpelling(shortest, len(shortest)))
	}
	return all
}

// scientificNotationSpelling returns the spelling of a number in scientific notation. No result of
// normalizeForMatching looks like it.
func scientificNotationSpelling(digits string, length int) string {
	return strings.TrimRight(digits, "0") + "^" + strconv.Itoa(length)
}
