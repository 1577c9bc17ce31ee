package apicall

import (
	"encoding/json/v2"
	"reflect"
	"testing"
)

func FuzzFastParseBatchResults(f *testing.F) {
	f.Add([]byte(`{"results":[{"status":200,"replayed":true,"body":{"a":["\"}"]}},{"status":307,"body":{"again":"alone"}}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got := fastParseBatchResults(b); got != nil {
			var want map[string][]batchItemResult
			if err := json.Unmarshal(b, &want); err != nil || !reflect.DeepEqual(got, want["results"]) {
				t.Errorf("the fast parser reads %s as %v, want the JSON library's %v, %v", b, got, want, err)
			}
		}
	})
}
