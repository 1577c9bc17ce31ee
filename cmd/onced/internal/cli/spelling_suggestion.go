package cli

import "strings"

// SuggestSpelling returns the known word that s most likely stands for, or "" if none is close.
func SuggestSpelling(s string, known []string) string {
	s = strings.ToLower(strings.ReplaceAll(s, "_", "-"))
	best, bestDistance := "", 1+len(s)/3
	for _, k := range known {
		if d := EditDistance(s, k); d <= bestDistance && (best == "" || d < bestDistance) {
			best, bestDistance = k, d
		}
	}
	if best == "" {
		for _, k := range known {
			if len(s) >= 4 && (strings.HasPrefix(k, s) || strings.HasSuffix(k, s)) {
				return k
			}
		}
	}
	return best
}

// EditDistance returns the Levenshtein distance, in bytes.
func EditDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
