package svg

import (
	"encoding/xml"
	"slices"
	"testing"
)

func TestTitleAndTextAreEscaped(t *testing.T) {
	const text = `n1->n2 <b> & "100%"`
	p := New(text, 100, 100)
	p.Text(0, 0, Bold, text)

	var got struct {
		Title string `xml:"title"`
		Text  string `xml:"text"`
	}
	if err := xml.Unmarshal(p.Bytes(), &got); err != nil || got.Title != text || got.Text != text {
		t.Errorf("the picture reads as %+v with error %v, want %q twice", got, err, text)
	}
}

func TestTicksAreRoundAndReachTheHighestValue(t *testing.T) {
	for highest, want := range map[float64][]float64{6: {0, 1, 2, 3, 4, 5, 6}, 1234: {0, 500, 1000, 1500}} {
		if got := Ticks(highest); !slices.Equal(got, want) {
			t.Errorf("Ticks(%v) = %v, want %v", highest, got, want)
		}
	}
}
