package gatewayserver

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestListRoutesLostSinceLog(t *testing.T) {
	t.Parallel()
	const served = "upstream = 'http://127.0.0.1:1'\nnamespace = 'shop'\n" +
		"[[routes]]\npath = '/pay'\nquery = 'v=2'\nmethods = ['POST']\n[[routes]]\npath = '/o/{id}'\n" +
		"[[routes]]\npath = '/new'\nmode = 'observe'\n" + passTheRest

	for _, format := range []string{"text", "json"} {
		content, err := os.ReadFile("testdata/routes-of-0.9.0." + format + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		log := string(content)
		lines := strings.SplitAfter(log, "\n")

		for _, c := range []struct{ log, from, to, want string }{
			{log, "", "", ""},
			{strings.Join(lines[:3], ""), "", "", ""},
			{strings.Join(lines[3:], ""), "", "", ""},
			{strings.Join(lines[:3], "") + strings.ReplaceAll(strings.Join(lines[3:], ""), "/o/", "/p/"), "/o/", "/p/", ""},
			{log, "'/o/{id}'", "'/o/:order'\nkey = ['body:/id']", ""},
			{log, "'/o/{id}'", "'/o/{id}'\nmode = 'observe'", ""},
			{log, "'/new'", "'/old'", ""},
			{log, "'/pay'", "'/pay/*'", "takes requests from /pay?v=2"},
			{log, "v=2", "v=3", "takes requests from /pay?v=2"},
			{log, "'POST'", "'PUT'", "pass unguarded (example: POST /pay?v=2)"},
			{log, "'/o/{id}'", "'/o/{id}'\nmethods = ['POST']", "pass unguarded (example: PUT"},
			{"", "", "", "does not show the routes"},
			{lines[2], "", "", "does not show the routes"},
			{strings.Join(lines[4:], ""), "", "", "does not show the routes"},
			{lines[1] + lines[0] + lines[2], "", "", "does not show the routes"},
		} {
			edited, err := loadConfigText(t, strings.Replace(served, c.from, c.to, 1))
			if err != nil {
				t.Fatal(err)
			}
			inFolder, _ := loadConfigText(t, served)
			for _, got := range [][]string{edited.ListRoutesLostSinceLog("", c.log), inFolder.ListRoutesLostSinceLog(edited.source.File, c.log)} {
				if (got == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
					t.Errorf("%s, with %q for %q: lost = %q, want %q; the log:\n%s", format, c.to, c.from, got, c.want, c.log)
				}
			}
		}
	}
}
