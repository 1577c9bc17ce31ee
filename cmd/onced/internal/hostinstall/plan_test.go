package hostinstall

import (
	"encoding/json/v2"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/encryption"
	"github.com/onced/onced/internal/pki"
)

// scenario is a host and a command line. Each row of the tables builds one from an empty host, by a list of changes.
type scenario struct {
	hostFacts
	Options
	node, gateway *serviceFacts
}

type change = func(*scenario)

func issueNodeCertificate(cluster string) string {
	authority, _, err := pki.NewAuthority(cluster, time.Now())
	if err != nil {
		panic(err)
	}
	pair, err := authority.Issue(pki.Node, "n1", nil, time.Now())
	if err != nil {
		panic(err)
	}
	return string(pair.Cert)
}

var (
	nodeFiles    = map[string]string{"onced.toml": "n1", "tls/node.crt": issueNodeCertificate("ours")}
	gatewayFiles = map[string]string{"gateway.toml": "shop", "shop.token": "secret"}
	firstKey     = encryption.NewKey().Line(time.Now())
	secondKey    = encryption.NewKey().Line(time.Now())
)

func newFileTree(files map[string]string, owner int) fileTree {
	return fileTree{files: maps.Clone(files), others: map[string]string{}, owners: map[int]bool{owner: true}}
}

func buildScenario(changes []change) *scenario {
	s := &scenario{hostFacts: hostFacts{binaryDiffers: true, services: []serviceFacts{{name: Node}, {name: Gateway}}}}
	s.node, s.gateway = &s.services[0], &s.services[1]
	s.node.settings = &Settings{NodeID: "n1", PeerAddress: "10.0.0.1:4748", Founds: true, certificates: &pki.Loaded{}}
	s.node.addressIsLocal = true
	s.node.data = diskFacts{dir: "/var/lib/onced", exists: true, isMountPoint: true, device: 1, isPrivate: true}
	s.node.backups = diskFacts{dir: "/var/lib/onced-backups", exists: true, isMountPoint: true, device: 2, isPrivate: true}
	s.gateway.settings = &Settings{Files: []string{"shop.token"}, ReloadableFiles: []string{"shop.token"}}
	for _, apply := range changes {
		apply(s)
	}
	return s
}

func recordOf(files map[string]string) string {
	record := installRecord{}
	for name, text := range files {
		record[name] = digestSettings(splitIntoSettings(name, text))
	}
	text, _ := json.Marshal(record, json.Deterministic(true))
	return string(text)
}

func markInstalled(s *scenario, service *serviceFacts, files map[string]string) {
	s.binaryDiffers = false
	service.unit, service.installed = service.name.releasedUnit(), newFileTree(files, 747)
	service.installed.files[installRecordFile] = recordOf(files)
	service.user, service.hasGroup = &account{uid: 747}, true
	service.running, service.enabled, service.invocationID = true, true, "first"
}

func waitingNode(s *scenario) {
	markInstalled(s, s.node, nodeFiles)
	s.node.backups.owner, s.node.dataNodeID = 747, "n1"
}

func servingNode(s *scenario)    { waitingNode(s); s.node.hasData, s.node.ready = true, true }
func servingGateway(s *scenario) { markInstalled(s, s.gateway, gatewayFiles); s.gateway.ready = true }

func stoppedNode(s *scenario) { s.node.running, s.node.enabled, s.node.ready = false, false, false }

func stoppedGateway(s *scenario) {
	s.gateway.running, s.gateway.enabled, s.gateway.ready = false, false, false
}

func nodeFolder(s *scenario) {
	s.folder = &folderFacts{path: "/tmp/n1", tree: newFileTree(nodeFiles, 0)}
}

func gatewayFolder(s *scenario) {
	s.folder = &folderFacts{path: "/tmp/shop", tree: newFileTree(gatewayFiles, 0)}
}
func missingFolder(s *scenario)  { s.folder = &folderFacts{path: "/tmp/n1", missing: true} }
func allowDowntime(s *scenario)  { s.AllowDowntime = true }
func allowRoutes(s *scenario)    { s.AllowRouteChanges = true }
func movedKeys(s *scenario)      { s.gateway.settings.UnsafeChanges = []string{"namespace changes"} }
func bareMountPoint(s *scenario) { s.node.backups.isMountPoint = false }
func joiningNode(s *scenario)    { s.node.settings.Founds = false }
func otherAddress(s *scenario)   { s.node.addressIsLocal = false }

func acceptedFile(s *scenario) {
	s.gateway.settings.HasStateDir, s.gateway.settings.HasAcceptedFile, s.gateway.settings.IsAccepted = true, true, true
}

func sameProcessSettings(s *scenario) { acceptedFile(s); s.gateway.settings.DiffersOnlyInRoutes = true }

func storedAt(setting, dir string) change {
	return func(s *scenario) {
		s.node.hasPrivateTmp, s.node.settings.StoragePaths = true, map[string]string{setting: dir}
	}
}

func unitWithoutState(s *scenario) { s.gateway.unit = stampUnit("[Service]") }
func emptyStateDir(s *scenario)    { s.gateway.settings.HasStateDir = true }
func lostRoute(s *scenario)        { s.gateway.settings.LostRoutes = []string{"route /pay is lost"} }
func permit(s *scenario)           { s.gateway.settings.Permit = "c0ffee" }
func editedGateway(s *scenario) {
	s.gateway.editedSinceStart, s.gateway.settings.IsAccepted = true, false
}
func refusedFile(s *scenario)    { s.gateway.refusesFile = true }
func unreadyGateway(s *scenario) { s.gateway.ready = false }
func refusedToken(s *scenario)   { s.gateway.settings.RefusalOfCredentials = "401" }
func mistypedListen(s *scenario) { s.gateway.foreignAddress = "10.0.0.88:4780" }

func otherToken(s *scenario) {
	s.gateway.former, s.gateway.settings.Token, s.folder.tree.files["shop.token"] = &Settings{}, "other", "other"
}

func otherPort(s *scenario) {
	s.gateway.former, s.gateway.settings.ListenAddress, s.folder.tree.files["gateway.toml"] = &Settings{}, ":4790", "more"
}

func newBinary(s *scenario) {
	s.binaryDiffers, s.node.runsOtherCode, s.gateway.runsOtherCode = true, s.node.running, s.gateway.running
}

func inFolder(name, text string) change {
	return func(s *scenario) { s.folder.tree.files[name] = text }
}

func installedAtNode(name, text string) change {
	return func(s *scenario) { s.node.installed.files[name] = text }
}

// formatSteps names each step by its action, and by its file. Those of the gateway begin with "gateway".
func formatSteps(p plan) string {
	var all []string
	for _, st := range p.steps {
		if st.name == installRecordFile || st.action == keepFormer { // they have tests of their own
			continue
		}
		text := strings.TrimSpace(string(st.action) + " " + st.name)
		if st.action == markUnfinished {
			text = strings.TrimSpace("mark " + st.content)
		}
		if st.service != nil && st.service.name == Gateway {
			text = "gateway " + text
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

func TestDecidePlan_Steps(t *testing.T) {
	t.Parallel()
	const (
		deletion       = ", rename folder, shred folder"
		restart        = "reload systemd, restart, await ready"
		restartGateway = "gateway reload systemd, gateway restart, gateway await ready"
		reloadGateway  = "gateway apply by reload, gateway await ready"
		newGateway     = "gateway create user, gateway install unit, gateway copy file shop.token, gateway copy file gateway.toml, " +
			"gateway own settings, gateway reload systemd, gateway enable, gateway start, gateway await live, gateway warn if not ready" + deletion
	)
	for _, c := range []struct {
		name    string
		changes []change
		want    string
	}{
		{"a new node", []change{nodeFolder}, "mark, install binary, create user, install unit, copy file tls/node.crt, " +
			"copy file onced.toml, own settings, own backup disk, reload systemd, enable, start, await live" + deletion},
		{"a new gateway", []change{gatewayFolder}, "gateway mark, install binary, " + newGateway},
		{"a new gateway beside a node", []change{servingNode, gatewayFolder}, "gateway mark, " + newGateway},
		{
			"a new gateway and a new binary beside a node",
			[]change{servingNode, gatewayFolder, newBinary},
			"check stop, mark first, gateway mark, install binary, " + restart + ", " + newGateway,
		},
		{"a user without its group", []change{waitingNode, nodeFolder, func(s *scenario) { s.node.hasGroup = false }}, "create group, await live" + deletion},
		{"files of root", []change{waitingNode, nodeFolder, func(s *scenario) { s.node.installed.owners[0] = true }}, "own settings, await live" + deletion},
		{
			"a bare mount point stays root's",
			[]change{waitingNode, nodeFolder, joiningNode, bareMountPoint, func(s *scenario) { s.node.backups.owner = 0 }},
			"await live" + deletion,
		},

		{"a backup disk of root's", []change{waitingNode, nodeFolder, func(s *scenario) { s.node.backups.owner = 0 }}, "own backup disk, await live" + deletion},
		{"a backup directory on the root disk", []change{waitingNode, nodeFolder, bareMountPoint}, "await live" + deletion},

		{"the same folder again", []change{servingNode, nodeFolder}, "await ready" + deletion},
		{"the same folder, and a file that was added later", []change{servingNode, installedAtNode("archive.env", ""), nodeFolder}, "await ready" + deletion},
		{"the same folder does not start a node with data", []change{servingNode, stoppedNode, nodeFolder}, deletion[2:]},
		{
			"another folder for a node without data",
			[]change{waitingNode, nodeFolder, inFolder("onced.toml", "join")},
			"mark first, copy file onced.toml, reload systemd, restart, await live" + deletion,
		},
		{
			"one more key",
			[]change{waitingNode, installedAtNode(keyFile, firstKey), nodeFolder, inFolder(keyFile, firstKey+secondKey)},
			"mark first, copy file encryption.keys, reload systemd, restart, await live" + deletion,
		},
		{"a clear key beside a sealed one", []change{servingNode, installedAtNode(sealedKeyFile, ""), nodeFolder, inFolder(keyFile, firstKey)}, "await ready" + deletion},
		{
			"a clear key, and a sealed one elsewhere",
			[]change{servingNode, nodeFolder, inFolder(keyFile, firstKey), func(s *scenario) { s.node.loadsSealedKeys = true }},
			"await ready" + deletion,
		},
		{
			"a clear and a sealed key in the folder",
			[]change{waitingNode, nodeFolder, inFolder(keyFile, firstKey), inFolder(sealedKeyFile, "")},
			"mark first, copy file encryption.keys.cred, reload systemd, restart, await live" + deletion,
		},
		{"a sealed key, and a clear one that is left", []change{servingNode, installedAtNode(sealedKeyFile, ""), installedAtNode(keyFile, firstKey), nodeFolder}, "await ready" + deletion},
		{"a folder that must stay", []change{waitingNode, nodeFolder, func(s *scenario) { s.folder.keepBecause = "it is needed" }}, "await live"},

		{"an upgrade", []change{servingNode, newBinary}, "check stop, mark first, install binary, " + restart},
		{"an upgrade to the same binary", []change{servingNode, servingGateway}, "await ready, gateway await ready"},
		{
			"an upgrade of two services",
			[]change{servingNode, servingGateway, newBinary},
			"check stop, mark first, gateway mark first, install binary, " + restart + ", " + restartGateway,
		},
		{"an upgrade of stopped services", []change{servingNode, servingGateway, stoppedNode, stoppedGateway, newBinary}, "mark, gateway mark, install binary"},
		{"an upgrade of a stopped node without data", []change{waitingNode, stoppedNode, newBinary}, "mark, install binary"},
		{"an upgrade of a stopped node's unit", []change{servingNode, stoppedNode, func(s *scenario) { s.node.unit = "" }}, "mark, install unit, reload systemd"},
		{
			"an upgrade of a host that has only the unit",
			[]change{func(s *scenario) { s.node.unit, s.node.settings = Node.releasedUnit(), nil }},
			"mark, install binary",
		},
		{
			"an upgrade keeps keys, owners, disks and addresses",
			[]change{servingNode, newBinary, installedAtNode(keyFile, firstKey), bareMountPoint, otherAddress, func(s *scenario) {
				s.node.backups.owner, s.node.installed.owners[0], s.node.addressIsNear = 0, true, true
			}},
			"check stop, mark first, install binary, " + restart,
		},
		{"an upgrade of a node that is behind", []change{servingNode, newBinary, func(s *scenario) { s.node.ready = false }}, "check stop, mark first, install binary, " + restart},
		{"an upgrade before the bootstrap", []change{waitingNode, newBinary}, "mark first, install binary, reload systemd, restart, await live"},
		{"an upgrade of a single node", []change{servingNode, newBinary, allowDowntime}, "mark first, install binary, " + restart},
		{
			"an upgrade of a cluster that is down",
			[]change{servingNode, newBinary, allowDowntime, func(s *scenario) { s.node.ready = false }},
			"mark first, install binary, reload systemd, restart, await live",
		},
		{
			"another release's unit",
			[]change{servingNode, func(s *scenario) { s.node.unit = stampUnit("[Service]") }},
			"check stop, mark first, install unit, " + restart,
		},
		{"a unit that was set aside", []change{servingNode, func(s *scenario) { s.node.unit = "" }}, "check stop, mark first, install unit, " + restart},

		{
			"new settings of a gateway",
			[]change{servingNode, servingGateway, gatewayFolder, inFolder("gateway.toml", "more")},
			"gateway mark first, gateway copy file gateway.toml, " + restartGateway + deletion,
		},
		{
			"new routes and a new token",
			[]change{servingGateway, sameProcessSettings, gatewayFolder, inFolder("gateway.toml", "more"), inFolder("shop.token", "next")},
			"gateway mark first, gateway copy file shop.token, gateway copy file gateway.toml, " + reloadGateway + deletion,
		},
		{
			"another CA of the cluster",
			[]change{servingGateway, sameProcessSettings, gatewayFolder, inFolder("ca.crt", "next")},
			"gateway mark first, gateway copy file ca.crt, " + restartGateway + deletion,
		},
		{
			"new routes and a new binary",
			[]change{servingGateway, sameProcessSettings, gatewayFolder, inFolder("gateway.toml", "more"), newBinary},
			"gateway mark first, install binary, gateway copy file gateway.toml, " + restartGateway + deletion,
		},
		{
			"the accepted settings, for a process that may have others",
			[]change{servingGateway, sameProcessSettings, gatewayFolder, inFolder("gateway.toml", "more"), func(s *scenario) { s.gateway.former = &Settings{} }},
			"gateway mark first, gateway copy file gateway.toml, " + restartGateway + deletion,
		},
		{"a permit needs a start", []change{servingGateway, sameProcessSettings, movedKeys, permit, allowRoutes}, "gateway mark first, gateway write permit, " + restartGateway},
		{
			"the litter of editors is not copied",
			[]change{servingNode, nodeFolder, inFolder("onced.toml~", ""), inFolder("onced.toml.old", ""), inFolder("tls/.node.key.swp", ""), inFolder(".DS_Store", ""), func(s *scenario) {
				s.folder.tree.others[".#onced.toml"] = "a symbolic link"
			}},
			"await ready" + deletion,
		},
		{
			"a named file that looks like litter",
			[]change{servingGateway, gatewayFolder, inFolder("shop.token.old", ""), func(s *scenario) { s.gateway.settings.Files = []string{"shop.token", "shop.token.old"} }},
			"gateway mark first, gateway copy file shop.token.old, " + restartGateway + deletion,
		},
		{"an archive in a /tmp that is shared", []change{servingNode, storedAt("archive", "/tmp/a"), func(s *scenario) { s.node.hasPrivateTmp = false }}, "await ready"},
		{
			"allowed changes of keys",
			[]change{servingGateway, gatewayFolder, inFolder("gateway.toml", "more"), movedKeys, allowRoutes},
			"gateway mark first, gateway copy file gateway.toml, " + restartGateway + deletion,
		},
		{
			"an edited file is reloaded before any change",
			[]change{servingNode, servingGateway, editedGateway, newBinary},
			"check stop, gateway reload, mark first, gateway mark first, install binary, " + restart + ", " + restartGateway,
		},
		{"an edited file that is allowed", []change{servingGateway, editedGateway, lostRoute, newBinary, allowRoutes}, "gateway mark first, install binary, " + restartGateway},
		{"an edited file, and no restart", []change{servingGateway, editedGateway, lostRoute, mistypedListen}, "gateway await ready"},
		{"an edit beside an accepted file", []change{servingGateway, acceptedFile, editedGateway}, "gateway await ready"},
		{"an upgrade beside an accepted file", []change{servingGateway, acceptedFile, editedGateway, newBinary}, "gateway mark first, install binary, " + restartGateway},
		{
			"an accepted file from before a downgrade",
			[]change{servingGateway, unitWithoutState, editedGateway, func(s *scenario) { s.gateway.hasStaleState = true }},
			"gateway reload, gateway mark first, gateway remove state, gateway install unit, " + restartGateway,
		},
		{"a refused file", []change{servingGateway, acceptedFile, refusedFile}, "gateway mark first, " + restartGateway},
		{"a folder that is served", []change{servingGateway, acceptedFile, gatewayFolder}, "gateway await ready" + deletion},
		{"a folder that is installed, but not served", []change{servingGateway, acceptedFile, editedGateway, gatewayFolder}, "gateway mark first, " + restartGateway + deletion},
		{"an allowed edit", []change{servingGateway, acceptedFile, movedKeys, permit, allowRoutes}, "gateway mark first, gateway write permit, " + restartGateway},
		{"an allowed edit of a stopped gateway", []change{servingGateway, stoppedGateway, acceptedFile, movedKeys, permit, allowRoutes}, "gateway mark, gateway write permit, gateway reload systemd"},
		{"nothing to allow", []change{servingGateway, acceptedFile, allowRoutes}, "gateway await ready"},
		{
			"the correction of a gateway that was never ready",
			[]change{servingGateway, unreadyGateway, emptyStateDir, editedGateway, gatewayFolder, inFolder("gateway.toml", "more"), movedKeys},
			"gateway mark first, gateway copy file gateway.toml, " + restartGateway + deletion,
		},
		{"a stopped standby", []change{servingGateway, stoppedGateway, mistypedListen, newBinary}, "gateway mark, install binary"},
		{"another port", []change{servingGateway, gatewayFolder, otherPort}, "gateway mark first, gateway copy file gateway.toml, " + restartGateway + deletion},
		{
			"a refused token for a gateway that does not work anyway",
			[]change{servingGateway, unreadyGateway, gatewayFolder, otherToken, refusedToken},
			"gateway mark first, gateway copy file shop.token, " + restartGateway + deletion,
		},

		{
			"killed after the binary",
			[]change{servingNode, func(s *scenario) { s.node.runsOtherCode = true }},
			"check stop, mark first, " + restart,
		},
		{
			"killed before the restart",
			[]change{servingGateway, gatewayFolder, func(s *scenario) { s.gateway.unfinished, s.gateway.restartOwed = true, true }},
			"gateway mark first, " + restartGateway + deletion,
		},
		{
			"killed before the other service's restart",
			[]change{servingNode, servingGateway, gatewayFolder, func(s *scenario) { s.node.unfinished, s.node.restartOwed = true, true }},
			"check stop, mark first, " + restart + ", gateway await ready" + deletion,
		},
		{"killed before the reload", []change{servingNode, stoppedNode, func(s *scenario) { s.node.unfinished = true }}, "reload systemd"},
		{"killed in an upgrade's wait", []change{servingGateway, func(s *scenario) { s.gateway.ready = false }}, "gateway await ready"},
		{"killed in a first install's wait", []change{servingGateway, gatewayFolder, func(s *scenario) { s.gateway.ready = false }}, "gateway await live, gateway warn if not ready" + deletion},
		{"killed before the start", []change{waitingNode, stoppedNode, nodeFolder}, "reload systemd, enable, start, await live" + deletion},
		{"killed while it shreds", []change{servingNode, newBinary, missingFolder, func(s *scenario) { s.folder.hasLeftover = true }}, "shred folder"},
		{
			"killed while it shreds, and copied again",
			[]change{servingNode, nodeFolder, func(s *scenario) { s.folder.hasLeftover = true }},
			"await ready, shred folder" + deletion,
		},
		{"run again after the end", []change{servingNode, newBinary, missingFolder, func(s *scenario) { s.folder.wasInstalled = true }}, ""},
	} {
		s := buildScenario(c.changes)
		if p, err := decidePlan(s.hostFacts, s.Options); err != nil || formatSteps(p) != c.want {
			t.Errorf("%s: error = %v, steps =\n%s\nwant\n%s", c.name, err, formatSteps(p), c.want)
		}
	}
}

func TestDecidePlan_Refusals(t *testing.T) {
	t.Parallel()
	hasDir := func(name string) change { return func(s *scenario) { s.folder.tree.dirs = []string{".", name} } }
	invalidNode := func(s *scenario) { s.node.settings, s.node.settingsErr = nil, &Refusal{Message: "unknown key"} }
	laterData := func(s *scenario) { s.node.dataErr = errors.New("feature level 99") }
	otherCluster := inFolder("tls/node.crt", issueNodeCertificate("theirs"))
	otherNode := func(s *scenario) { s.node.settings.NodeID, s.folder.tree.files["onced.toml"] = "n2", "n2" }

	for _, c := range []struct {
		name    string
		changes []change
		want    string
	}{
		{"nothing to upgrade", nil, "no node and no gateway"},
		{
			"an upgrade that the gateway's file does not survive",
			[]change{servingNode, servingGateway, newBinary, func(s *scenario) {
				s.gateway.settings, s.gateway.settingsErr = nil, &Refusal{Message: "namespace is missing"}
			}},
			"namespace is missing",
		},
		{"a misspelt folder", []change{servingNode, missingFolder}, "no folder /tmp/n1"},
		{"a link to a folder", []change{nodeFolder, func(s *scenario) { s.folder.isLink = true }}, "/tmp/n1 is a symbolic link"},
		{"a home directory", []change{gatewayFolder, func(s *scenario) { s.folder.isShared = true }}, "home directory"},
		{"a program beside the settings", []change{gatewayFolder, inFolder("shop.pl", ""), inFolder("db/ledger", "")}, "no setting names: db/ledger, shop.pl\n"},
		{"a copy of an unknown file", []change{gatewayFolder, inFolder("ledger.bak", "")}, "no setting names: ledger.bak"},
		{"a file beside the certificates", []change{nodeFolder, inFolder("tls/shop.key", "")}, "no setting names: tls/shop.key"},
		{"an empty directory", []change{gatewayFolder, hasDir("uploads")}, "no setting names: uploads/"},
		{"an archive in /tmp", []change{nodeFolder, storedAt("archive", "/tmp/archive")}, "systemd deletes"},
		{"backups in /var/tmp", []change{servingNode, storedAt("backup-dir", "/var/tmp/b")}, "systemd deletes"},
		{"an archive in the folder", []change{nodeFolder, storedAt("archive", "/tmp/n1/archive")}, "name a path in /tmp/n1"},
		{"a data-dir that the unit replaces", []change{nodeFolder, func(s *scenario) { s.node.settings.OverriddenDirs = map[string]string{"data-dir": "/mnt/d"} }}, "ONCED_DATA_DIR=/mnt/d"},
		{"a clone", []change{gatewayFolder, hasDir(".git")}, ".git/"},
		{"keys of ssh", []change{gatewayFolder, hasDir(".ssh")}, ".ssh/"},
		{"a backup directory in the folder", []change{nodeFolder, func(s *scenario) { s.node.backups.dir = "/tmp/n1/new" }}, "name a path in /tmp/n1"},
		{"data", []change{nodeFolder, hasDir("data")}, "data/"},
		{"backups", []change{nodeFolder, hasDir("backups")}, "backups/"},
		{"data under another name", []change{nodeFolder, inFolder("state/identity.json", "")}, "identity.json is data"},
		{"a backup", []change{nodeFolder, inFolder("payments.onced.zst", "")}, "or a backup"},
		{"a link in the folder", []change{nodeFolder, func(s *scenario) { s.folder.tree.others["tls"] = "a symbolic link" }}, "/tmp/n1/tls is a symbolic link"},
		{"no settings", []change{nodeFolder, func(s *scenario) { delete(s.folder.tree.files, "onced.toml") }}, "either onced.toml or gateway.toml"},
		{"two settings", []change{nodeFolder, inFolder("gateway.toml", "")}, "either onced.toml or gateway.toml"},
		{"a path into the folder", []change{gatewayFolder, inFolder("gateway.toml", `token-file = "/tmp/shop/shop.token"`)}, "name a path in /tmp/shop"},
		{"a data directory in the folder", []change{nodeFolder, func(s *scenario) { s.node.data.dir = "/tmp/n1/new" }}, "name a path in /tmp/n1"},

		{"a uid in use", []change{nodeFolder, func(s *scenario) { s.node.uidTakenBy = "agent" }}, "uid 747 belongs to the user agent"},
		{"an unmounted data disk", []change{nodeFolder, func(s *scenario) { s.node.data.unmounted = "/var/lib" }}, "/var/lib is in /etc/fstab"},
		{"an unmounted backup disk", []change{servingNode, newBinary, func(s *scenario) { s.node.backups.unmounted = "/b" }}, "/b is in /etc/fstab"},
		{"a bare mount point", []change{nodeFolder, bareMountPoint}, "no disk is mounted there"},
		{"a link in /etc/onced", []change{waitingNode, nodeFolder, inFolder("tls/ca.crt", ""), func(s *scenario) { s.node.installed.others["tls"] = "a symbolic link" }}, "/etc/onced/tls is a symbolic link"},
		{"a file in a directory's place", []change{waitingNode, installedAtNode("a", ""), nodeFolder, inFolder("a/b", "")}, "/etc/onced/a is a file"},

		{"another member's folder", []change{nodeFolder, otherAddress, func(s *scenario) { s.node.localMember = "n2" }}, "has the address of n2"},
		{"a neighbour's folder", []change{nodeFolder, otherAddress, func(s *scenario) { s.node.addressIsNear = true }}, "not an address of this host"},
		{"another node's folder beside data", []change{servingNode, nodeFolder, otherNode}, "folder of node n2, but /var/lib/onced holds the data of node n1"},
		{"another node's folder beside an identity", []change{waitingNode, nodeFolder, otherNode}, "was set up by node n1"},
		{"another cluster's folder", []change{waitingNode, nodeFolder, otherCluster}, "another cluster (theirs) than this host (ours)"},
		{"another cluster's folder beside data", []change{servingNode, nodeFolder, otherCluster}, "another cluster"},
		{
			"another cluster's folder with a CA of its own",
			[]change{waitingNode, nodeFolder, inFolder("tls/node.crt", ""), inFolder("tls/tls.crt", issueNodeCertificate("theirs"))},
			"another cluster (theirs)",
		},
		{"a folder without TLS", []change{waitingNode, nodeFolder, func(s *scenario) { delete(s.folder.tree.files, "tls/node.crt"); s.node.settings.certificates = nil }}, "without TLS"},
		{"a restored node's folder", []change{servingNode, stoppedNode, nodeFolder, inFolder("onced.toml", "join")}, "docs/repair/restore.md"},
		{"a new file beside data", []change{servingNode, nodeFolder, inFolder("archive.env", "")}, "differs from /etc/onced in archive.env"},
		{"another archive", []change{servingNode, nodeFolder, inFolder("archive.env", "")}, "backups.md#turn-on-the-archive"},
		{"renewed certificates", []change{servingNode, nodeFolder, inFolder("tls/node.key", "")}, "nodes.md#renew-the-certificates"},
		{"certificates and an archive", []change{servingNode, nodeFolder, inFolder("tls/node.key", ""), inFolder("archive.env", "")}, "docs/repair/restore.md"},
		{"data without settings", []change{nodeFolder, func(s *scenario) { s.node.hasData = true }}, "has started"},

		{"no key file", []change{waitingNode, installedAtNode(keyFile, firstKey), nodeFolder}, "lacks the encryption key"},
		{"one key less", []change{waitingNode, installedAtNode(keyFile, firstKey+secondKey), nodeFolder, inFolder(keyFile, firstKey)}, "lacks the encryption key"},
		{"a damaged key file", []change{waitingNode, installedAtNode(keyFile, firstKey+"?"), nodeFolder, inFolder(keyFile, secondKey)}, "may have a key"},
		{"keys on another disk", []change{waitingNode, nodeFolder, func(s *scenario) { s.node.formerKeyIDs = []string{"c0ffee"} }}, "encryption key c0ffee"},

		{
			"a sealed key without its drop-in",
			[]change{nodeFolder, inFolder(sealedKeyFile, ""), func(s *scenario) { s.node.settingsErr = errors.New("stat encryption.keys: no such file") }},
			"LoadCredentialEncrypted=",
		},

		{"a refused token", []change{servingGateway, gatewayFolder, otherToken, refusedToken}, "refuses the credentials in /tmp/shop: 401"},
		{"a second gateway", []change{servingGateway, gatewayFolder, otherToken, otherPort}, "a host runs one gateway"},
		{"a second gateway with its own namespace", []change{servingGateway, gatewayFolder, otherToken, otherPort, movedKeys}, "another gateway's folder"},
		{"a new gateway's address", []change{gatewayFolder, mistypedListen}, "10.0.0.88:4780, which is not an address"},
		{"a running gateway's address", []change{servingGateway, newBinary, mistypedListen}, "10.0.0.88:4780, which is not an address"},

		{"an invalid folder", []change{nodeFolder, invalidNode}, "unknown key"},
		{"invalid settings of a stopped node", []change{servingNode, stoppedNode, newBinary, invalidNode}, "unknown key"},
		{"invalid settings of the other service", []change{servingNode, gatewayFolder, newBinary, invalidNode}, "unknown key"},
		{"no settings of a running node", []change{servingNode, newBinary, func(s *scenario) { s.node.settings = nil }}, "could not start again"},
		{"data of a later version", []change{servingNode, newBinary, laterData}, "feature level 99"},
		{"data of a later version beside a gateway", []change{servingNode, stoppedNode, gatewayFolder, newBinary, laterData}, "feature level 99"},
		{"a restart without the data", []change{servingNode, newBinary, func(s *scenario) { s.node.hasData = false }}, "which has no data"},
		{"an edited unit", []change{servingNode, func(s *scenario) { s.node.unit += "[Service]\nNice=5\n" }}, "systemctl edit onced:\n    [Service]\n    Nice=5\n"},
		{"a masked unit", []change{nodeFolder, func(s *scenario) { s.node.unitIsLink = true }}, "is masked"},
	} {
		// No flag overrides these.
		for _, flags := range [][]change{nil, {allowDowntime, allowRoutes}} {
			wantRefusal(t, c.name, buildScenario(append(flags, c.changes...)), c.want)
		}
	}

	wantRefusal(t, "other keys", buildScenario([]change{servingGateway, gatewayFolder, movedKeys, allowDowntime}), "namespace changes")
	wantRefusal(t, "a namespace that the token lacks", buildScenario([]change{servingGateway, gatewayFolder, movedKeys, refusedToken}), "namespace changes")
	wantRefusal(t, "an unsafe edit", buildScenario([]change{servingGateway, acceptedFile, newBinary, movedKeys, permit}), "settings in /etc/onced-gateway")
	wantRefusal(t, "an edit that 0.9.0 would apply", buildScenario([]change{servingGateway, unitWithoutState, editedGateway, lostRoute}), "route /pay is lost")
	for name, changes := range map[string][]change{
		"is ready":                          {emptyStateDir},
		"has run requests":                  {emptyStateDir, unreadyGateway, func(s *scenario) { s.gateway.hasRunRequests = true }},
		"was ready":                         {acceptedFile, unreadyGateway},
		"has not started since its upgrade": {stoppedGateway},
		"was downgraded":                    {emptyStateDir, unitWithoutState, stoppedGateway},
	} {
		wantRefusal(t, "other keys for a gateway that "+name, buildScenario(append([]change{servingGateway, gatewayFolder, movedKeys}, changes...)), "namespace changes")
	}

	goodFolder := func(s *scenario) {
		servingGateway(s)
		gatewayFolder(s)
		s.gateway.installed.files["gateway.toml"] = "bad"
		movedKeys(s)
	}
	wantRefusal(t, "the good folder after an edit", buildScenario([]change{goodFolder, editedGateway}), "changes\nif the installed file has an edit")
	wantRefusal(t, "the good folder after a failed start", buildScenario([]change{goodFolder, stoppedGateway}), "changes\nif the installed file has an edit")
	wantRefusal(t, "a second gateway on the same port",
		buildScenario([]change{servingGateway, gatewayFolder, otherToken, movedKeys}), "changes\na host runs one gateway")
}

func TestDecidePlan_GoesBackOnlyToAGatewayThatWasReady(t *testing.T) {
	t.Parallel()
	newFile := func(s *scenario) { gatewayFolder(s); s.folder.tree.files["gateway.toml"] = "more" }
	killed := func(s *scenario) { s.gateway.unfinished, s.gateway.hasFormerFiles = true, true }
	for _, c := range []struct {
		name    string
		changes []change
		want    string
	}{
		{"a restart", []change{servingGateway, newFile}, "keep former, restart, await ready"},
		{"a reload", []change{servingGateway, sameProcessSettings, newFile}, "keep former, apply by reload, await ready"},
		{"an upgrade beside a node", []change{servingNode, servingGateway, newBinary}, "keep former, restart, await ready"},
		{"a gateway that is not ready", []change{servingGateway, unreadyGateway, newFile}, ""},
		{"a new gateway", []change{gatewayFolder}, ""},
		{"killed before the restart", []change{servingGateway, gatewayFolder, killed, func(s *scenario) { s.gateway.restartOwed = true }}, "restart, await ready"},
		{"killed in the wait", []change{servingGateway, unreadyGateway, gatewayFolder, killed}, "await ready"},
	} {
		s := buildScenario(c.changes)
		p, err := decidePlan(s.hostFacts, s.Options)
		var got []string
		for _, st := range p.steps {
			if st.goesBack || st.action == keepFormer {
				got = append(got, string(st.action))
			}
		}
		if err != nil || strings.Join(got, ", ") != c.want {
			t.Errorf("%s: error = %v, steps that keep or go back = %q, want %q", c.name, err, got, c.want)
		}
	}
}

func wantRefusal(t *testing.T, name string, s *scenario, want string) {
	t.Helper()
	p, err := decidePlan(s.hostFacts, s.Options)
	if r, ok := errors.AsType[*Refusal](err); !ok || p.steps != nil || !strings.Contains(r.Message+"\n"+r.Hint, want) {
		t.Errorf("%s: steps = %q, error = %#v, want only a refusal with %q", name, formatSteps(p), err, want)
	}
}

func TestDecidePlan_Messages(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		changes       []change
		warning, text string // text is in a step or a note
	}{
		{"a new node", []change{nodeFolder}, "", "onced bootstrap"},
		{"a node that joins", []change{nodeFolder, joiningNode}, "", "onced node ls"},
		{"the usual uid", []change{nodeFolder}, "", "create the user onced with uid 747\n"},
		{"another uid", []change{nodeFolder, func(s *scenario) { s.UID = 600 }}, "", "with uid 600\n"},
		{"a gateway's uid", []change{gatewayFolder}, "", "create the user onced-gateway\n"},
		{"a user that exists", []change{waitingNode, nodeFolder, func(s *scenario) { s.UID = 600 }}, "keeps its uid 747", ""},
		{"one disk", []change{nodeFolder, func(s *scenario) { s.node.backups.device = s.node.data.device }}, "same disk as the data", ""},
		{"a bare mount point", []change{nodeFolder, joiningNode, bareMountPoint}, "can write no backups", ""},
		{"NAT", []change{nodeFolder, otherAddress}, "does not have the address 10.0.0.1:4748", ""},
		{"allowed changes of keys", []change{servingGateway, gatewayFolder, movedKeys, allowRoutes}, "namespace changes", ""},
		{"another token", []change{servingGateway, gatewayFolder, otherToken}, "", ""},
		{"another token, and no record", []change{servingGateway, gatewayFolder, otherToken, func(s *scenario) { delete(s.gateway.installed.files, installRecordFile) }}, "may undo an edit or a rotation", ""},
		{"the versions", []change{servingNode, newBinary, func(s *scenario) { s.versions = " from 2 to 1" }}, "", "/usr/local/bin/onced from 2 to 1\n"},
		{"a stopped node", []change{servingNode, stoppedNode, newBinary}, "", "stays stopped. Only if its data belongs to the current cluster"},
		{"no advice to bootstrap beside data", []change{servingNode, nodeFolder}, "", "delete it\n."},
		{"a node that is not waited for", []change{servingNode, newBinary, allowDowntime, func(s *scenario) { s.node.ready = false }}, "does not wait", ""},
	} {
		s := buildScenario(c.changes)
		p, err := decidePlan(s.hostFacts, s.Options)
		warnings, text := strings.Join(p.warnings, "\n"), ""
		for _, st := range p.steps {
			text += st.description + "\n"
		}
		text += strings.Join(p.notes, "\n") + "."

		if err != nil || len(p.warnings) != min(1, len(c.warning)) || !strings.Contains(warnings, c.warning) || !strings.Contains(text, c.text) {
			t.Errorf("%s: error = %v, warnings = %q, output = %q; want the warning %q, and %q", c.name, err, warnings, text, c.warning, c.text)
		}
	}
}
