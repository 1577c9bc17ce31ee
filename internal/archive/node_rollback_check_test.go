package archive

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestIndexPrefixesCoverTheirRangeAndLittleMore(t *testing.T) {
	for _, first := range []uint64{1, 9, 10, 995, 999_990, 123_456_789} {
		for _, count := range []uint64{1, 2, 3, 11, 20, 1500} {
			prefixes := namePrefixesForIndexRange(first, first+count-1)
			covers := func(index uint64) bool {
				return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(fmt.Sprintf("%020d", index), p) })
			}
			for index := first; index < first+count; index++ {
				if !covers(index) {
					t.Fatalf("%d entries from %d: the name prefixes %v do not cover index %d",
						count, first, prefixes, index)
				}
			}
			if covers(first + 20*count) {
				t.Errorf("%d entries from %d: the name prefixes %v also cover index %d, far beyond the range",
					count, first, prefixes, first+20*count)
			}
		}
	}
}
