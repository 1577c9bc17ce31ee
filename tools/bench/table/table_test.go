package table

import "testing"

func TestTableRendersAsMarkdown(t *testing.T) {
	table := New("figure", "measured:")
	if got := table.String(); got != "" {
		t.Errorf("table without rows = %q, want it empty", got)
	}
	table.Add("rate", 12345.6)
	table.Add("callers", 64)
	if got, want := table.String(), "| figure | measured |\n|---|--:|\n| rate | 12,346 |\n| callers | 64 |\n"; got != want {
		t.Errorf("table with two rows:\n%swant:\n%s", got, want)
	}
}

func TestNumberRoundsAndGroupsDigits(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 0.01234: "0.0123", 0.25: "0.25", 1.5: "1.5", 12.34: "12.3", 99.96: "100", 123.4: "123",
		999.6: "1,000", 1234567: "1,234,567", -1234: "-1,234", -123: "-123",
	} {
		if got := Number(v); got != want {
			t.Errorf("Number(%v) = %s, want %s", v, got, want)
		}
	}
}
