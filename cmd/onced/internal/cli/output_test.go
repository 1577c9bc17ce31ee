package cli

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/onced/onced/internal/lab/testio"
)

// A table that is too wide for the screen loses prose, and no name that somebody copies.
func TestTablesFitTheScreenWithoutTruncatingKeys(t *testing.T) {
	t.Parallel()
	key := "order-" + strings.Repeat("7", 30)
	lines := []string{
		"TIME\tNAMESPACE\tKEY\tHOLDER\tWHY",
		"12 min\tpayments\t" + key + "\tweb-3 pid 4711 shop/v1.4.2\tthe bank says that it has never seen such a charge",
		"11 min\tmail\tshort\tgw-1\t-",
	}
	b := &watchFrame{columns: 100}
	if err := PrintTableFittedToTerminal(b, lines...); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(b.String()) {
		if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 100 {
			t.Errorf("a line of the table has %d columns, want at most 100: %s", n, line)
		}
	}
	if got := b.String(); !strings.Contains(got, key) || !strings.Contains(got, "the bank says that i…") {
		t.Errorf("the table in 100 columns is\n%s\nwant the key whole and the reason cut", got)
	}
	narrow := strings.Join(truncateCellsToWidth(lines, 20), "\n")
	if !strings.Contains(narrow, key) || !strings.Contains(narrow, "payments") {
		t.Errorf("the table in 20 columns is\n%s\nwant the key and the namespace whole", narrow)
	}
}

func TestDurationsAndCountsAreFormattedReadably(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		-time.Second: "less than 1 s", 59 * time.Second: "59 s", 12*time.Minute + 40*time.Second: "12 min",
		3 * time.Hour: "3 h", 49 * time.Hour: "2 days",
	} {
		if got := HumanDuration(d); got != want {
			t.Errorf("%v is %q, want %q", d, got, want)
		}
	}
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", 3259: "3,259", 1234567: "1,234,567"} {
		if got := FormatThousands(n); got != want {
			t.Errorf("%d is %q, want %q", n, got, want)
		}
	}
}

// A frame replaces the one before, and takes no more rows than the screen has.
func TestWatchFramesFitTheScreen(t *testing.T) {
	t.Parallel()
	var out testio.Buffer
	a := &App{Stdout: &out}
	if err := a.drawWatchFrame("one\n"+strings.Repeat("x", 25)+"\nthree\nfour\nfive\n", 10, 7); err != nil {
		t.Fatal(err)
	}
	want := "\x1b[Hone\x1b[K\n" + strings.Repeat("x", 25) + "\x1b[K\nthree\x1b[K\n...\x1b[K\n\x1b[J"
	if got := out.String(); got != want {
		t.Errorf("drew %q, want %q", got, want)
	}
}
