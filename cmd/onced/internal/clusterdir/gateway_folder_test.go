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
		type file struct {
			GatewaySettings
			Routes []GatewayRoute `toml:"routes"`
		}
		g := Gateway{
			Settings: GatewaySettings{text, text, text, text, true, []string{text}, text, []string{text, text}, text},
			Probe:    GatewayProbe{text, text, []string{text}},
		}
		files, err := g.renderFiles()
		if err != nil && !utf8.ValidString(text) {
			return
		}

		got, want := file{}, file{g.Settings, g.Probe.Routes()}
		if err := toml.Unmarshal(files["gateway.toml"], &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("gateway.toml reads as %+v (%v), want %+v:\n%s", got, err, want, files["gateway.toml"])
		}
	})
}
