package clusterdir

import (
	"reflect"
	"testing"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
)

func FuzzTextStaysTextInAGatewaysFile(f *testing.F) {
	for _, text := range []string{"", "http://a/'\nmode = 'observe", `"\`, "'''", "\x00\x7f", "\xff", "ä # b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want := GatewaySettings{text, text, true, []string{text}, text, []string{text, text}, text}
		files, err := Gateway{Settings: want}.renderFiles()
		if err != nil && !utf8.ValidString(text) {
			return
		}

		var got GatewaySettings
		if err := toml.Unmarshal(files["gateway.toml"], &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("gateway.toml reads as %+v (%v), want %+v:\n%s", got, err, want, files["gateway.toml"])
		}
	})
}
