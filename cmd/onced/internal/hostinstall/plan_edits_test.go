package hostinstall

import (
	"strings"
	"testing"
)

func TestDecidePlan_RefusesAFolderThatUndoesAnEdit(t *testing.T) {
	t.Parallel()
	const (
		base    = "ttl = '1h'\n[[routes]]\npath = '/pay'\n"
		longer  = "ttl = '2h'\n[[routes]]\npath = '/pay'\n"
		route   = "[[routes]]\npath = '/tip'\n"
		unknown = "no record"
	)
	for _, c := range []struct{ name, file, last, present, next, want string }{
		{"no edit", "gateway.toml", base + route, base + route, longer, ""},
		{"another value", "gateway.toml", base, longer, base, `gateway.toml, ttl: "2h" here, "1h" in the folder`},
		{"a conflict", "gateway.toml", base, longer, strings.Replace(base, "1h", "3h", 1), `"2h" here, "3h" in`},
		{"an added route", "gateway.toml", base, base + route, longer, "route /tip: the route here, nothing in the folder"},
		{"a removed route", "gateway.toml", base + route, base, base + route, "route /tip: nothing here"},
		{"a line of another route", "gateway.toml", base + route, base + "wait = '1s'\n" + route, base + route + "wait = '1s'", "route /pay, wait"},
		{"the same edit, and more", "gateway.toml", base, longer, strings.ReplaceAll(longer, "'", `"`) + route, ""},
		{"a comment", "gateway.toml", base, "# ours\n" + base, base + route, ""},
		{"a broken edit", "gateway.toml", base, base + "[[", base, "no valid TOML"},
		{"a rotated token", "shop.token", "hush1", "hush2", "hush1\n", "shop.token was replaced"},
		{"a token that was rotated again", "shop.token", "hush1", "hush2", "hush3", ""},
		{"a lost setting, without a record", "gateway.toml", unknown, base + route, base, "route /tip"},
		{"another value, without a record", "gateway.toml", unknown, base, longer + route, ""},
		{"a setting of a node", "onced.toml", "", "avoid-leading = true", "join = 'hush'", "avoid-leading: true here"},
		{"another join token", "onced.toml", "bootstrap-token-hash = 'a'", "join = 'hush1'", "join = 'hush2'", ""},
		{"a variable", "archive.env", "AWS_SECRET=hush1", "AWS_SECRET=hush2", "AWS_SECRET=hush1", "archive.env, AWS_SECRET: a hidden value"},
	} {
		s := buildScenario([]change{servingGateway, gatewayFolder})
		service := s.gateway
		if c.file == "onced.toml" || c.file == "archive.env" {
			s = buildScenario([]change{waitingNode, nodeFolder})
			service = s.node
		}
		service.installed.files[c.file], s.folder.tree.files[c.file] = c.present, c.next
		if service.installed.files[installRecordFile] = recordOf(map[string]string{c.file: c.last}); c.last == unknown {
			delete(service.installed.files, installRecordFile)
		}

		_, err := decidePlan(s.hostFacts, s.Options)
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hush")) {
			t.Errorf("%s: error = %v, want %q, and no secret", c.name, err, c.want)
		}

		s.DiscardEdits = true
		p, err := decidePlan(s.hostFacts, s.Options)
		if err != nil || !strings.Contains(strings.Join(p.warnings, "\n"), c.want) {
			t.Errorf("%s, with --discard-edits: error = %v, warnings = %q, want %q", c.name, err, p.warnings, c.want)
		}
	}
}

func TestDecidePlan_RecordsOnlyAFolder(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{"/tmp/shop": recordOf(gatewayFiles), Gateway.settingsDir(): ""} {
		s := buildScenario([]change{gatewayFolder, inFolder("gateway.toml~", ""), func(s *scenario) { s.folder.path = path }})
		p, err := decidePlan(s.hostFacts, s.Options)
		got := ""
		for _, st := range p.steps {
			if st.name == installRecordFile {
				got = st.content
			}
		}
		if err != nil || got != want {
			t.Errorf("%s: error = %v, record = %q, want %q", path, err, got, want)
		}
	}
}
