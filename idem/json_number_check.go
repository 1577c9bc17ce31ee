package idem

import (
	"bytes"
	"math"
	"strconv"
)

// maxDigits is the largest number of significant digits of a number with a fraction or
// an exponent. 17 are enough for every float64, and more make no difference.
const maxDigits = 17

// smallestNormal is the smallest float64 with the full precision of 53 bits.
const smallestNormal = 0x1p-1022

// whyNumberHasNoCanonicalForm returns why the JSON number tok has no canonical form of its own, or ""
// if it has one.
//
// Integers without an exponent keep all their digits, and can be as large as a finite
// float64. A number with a fraction or an exponent is converted to a float64 and then
// to its shortest form. So it is accepted only if that float64, printed with the same
// number of significant digits, has the same digits. What a program has printed from a
// float64 is accepted, including %.17g, except for the shortest form of some powers of
// two. That must stay so, because gateways have stored the digest of the bytes of such
// bodies. 9007199254740993.0, 8.500000000000001, 0.99999999999999999 and 1e-400 are not
// accepted: they would have the same form as another number.
//
// The 17th digit of a number with a real fraction is not checked. It is beyond the
// precision of a float64, and RFC 8785 rounds it too (333333333.33333329, in section
// 3.2.2). So two fractions that differ only in their 17th digit can have the same form.
// An integer never has the form of a different value.
func whyNumberHasNoCanonicalForm(tok []byte) string {
	if len(tok) <= 308 && !bytes.ContainsAny(tok, ".eE") {
		return ""
	}
	f, err := strconv.ParseFloat(string(tok), 64)
	if err != nil || math.IsInf(f, 0) {
		return "is too large for a 64-bit floating-point number: send it as a string"
	}
	if !bytes.ContainsAny(tok, ".eE") {
		return ""
	}

	digits, n := significantDigits(tok)
	if n > maxDigits {
		return "has a fraction or exponent and more than 17 significant digits: send it as a string"
	}
	if n == 0 {
		return "" // zero, in some spelling
	}

	size := math.Abs(f)
	if n == maxDigits && size >= smallestNormal && size != math.Trunc(size) {
		return ""
	}
	var buf [32]byte
	reprinted := strconv.AppendFloat(buf[:0], size, 'e', n-1, 64)
	if got, m := significantDigits(reprinted); m != n || got != digits {
		return "is no value that a 64-bit floating-point number can hold: send it as a string"
	}
	return ""
}

// significantDigits returns the digits of a number without leading and trailing zeros,
// and how many there are. The array has the first 17.
func significantDigits(tok []byte) (digits [maxDigits]byte, n int) {
	zeros := 0
	for _, c := range tok {
		switch {
		case c == 'e' || c == 'E':
			return digits, n
		case c == '0':
			if n > 0 {
				zeros++
			}
		case c >= '1' && c <= '9':
			for ; zeros > 0; zeros-- {
				if n < maxDigits {
					digits[n] = '0'
				}
				n++
			}
			if n < maxDigits {
				digits[n] = c
			}
			n++
		}
	}
	return digits, n
}
