package scale

import (
	"fmt"
	"testing"
)

func TestAgeingRunFailsUnlessDiskAndMemoryStayFlat(t *testing.T) {
	for want, change := range map[string]func(s []ageingSample){
		"<nil>":                         func(s []ageingSample) { s[0].disk[0], s[2].memory[2], s[3].disk[1] = 1, 0, 114 },
		"the disk of n2 is not flat":    func(s []ageingSample) { s[3].disk[1] = 116 },
		"the memory of n3 is not flat":  func(s []ageingSample) { s[3].memory[2] = 0 },
		"a node took 1200 MB of memory": func(s []ageingSample) { s[2].memory[0] = 1200 },
	} {
		even := ageingSample{disk: [ageNodes]float64{100, 100, 100}, memory: [ageNodes]float64{400, 400, 400}}
		samples := []ageingSample{even, even, even, even}
		change(samples)
		if err := judgeAgeing(samples, new(figures)); fmt.Sprint(err) != want {
			t.Errorf("judging the ageing run: error = %v, want %s", err, want)
		}
	}
}
