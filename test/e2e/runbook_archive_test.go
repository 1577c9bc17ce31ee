package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

const loadArchiveEnv = "set -a; . ./onced-cluster/archive.env; set +a\n"

// switchFromBackupsToArchive also turns scheduled backups off, and removes those that were written.
func (s *systemdDeployment) switchFromBackupsToArchive(url string) {
	page := commandBlocks(s.t, backupsPage, "Turn on the archive")
	file := manual.ReplaceExample(s.t, page[0], "s3://acme-onced/payments?region=eu-west-1", url)
	file = manual.ReplaceExample(s.t, file, "YOUR_KEY_ID", targettest.AccessKeyID)
	file = manual.ReplaceExample(s.t, file, "YOUR_SECRET", targettest.SecretKey+"\nAWS_EC2_METADATA_DISABLED=true\nONCED_BACKUP_EVERY=0")
	s.runOnAdminMachine(file)
	s.runCommandBlocks(page[1])
	for i := range 3 {
		s.asRoot(i, "rm -f /var/lib/onced-backups/*.onced")
	}
	s.awaitArchiveUpToDate()
}

// metrics returns the metrics of node i.
func (s *systemdDeployment) metrics(i int) string {
	return s.runOnAdminMachine(asAdmin + fmt.Sprintf(`curl -s --cacert $ONCED_CA_FILE -H "Authorization: Bearer $ONCED_TOKEN" `+
		`$(echo $ONCED_ENDPOINTS | cut -d, -f%d)/metrics`, i+1))
}

// awaitArchiveUpToDate returns when each node has archived all that it has applied.
func (s *systemdDeployment) awaitArchiveUpToDate() {
	for i := range 3 {
		nodetest.Eventually(s.t, "the archive has every decision", func() bool { return strings.Contains(s.metrics(i), "\nonced_archive_lag_seconds 0\n") })
	}
}

// loseDataAndWitnesses kills all nodes at once, and takes their data and witnesses.
func (s *systemdDeployment) loseDataAndWitnesses() {
	for _, p := range s.proc {
		p.Kill()
	}
	for i := range 3 {
		s.asRoot(i, "rm -r /var/lib/onced /var/lib/onced-backups")
	}
}

// archiveRestoreCommands returns the commands that restore the archive, with further flags where the page wants them.
func (s *systemdDeployment) archiveRestoreCommands(flags string) string {
	_, emptyData := blocksBeforeRestore(s.t)
	return emptyData + manual.ReplaceExample(s.t, commandBlocks(s.t, restorePage, "From the archive")[0], "' &&", " "+flags+"' &&")
}

// wantRestoreRefused checks that a restore with these flags is refused, and returns its output.
func (s *systemdDeployment) wantRestoreRefused(flags, why string) string {
	s.t.Helper()
	out := s.asRoot(0, manual.ReplaceExample(s.t, s.archiveRestoreCommands(flags), " &&\n  systemctl start onced", " || echo exit $?"))
	s.wantContains(out, "exit 78", why, "nothing was changed")
	return out
}

// finishRestoreAndCheckRetries follows the steps that end each restore. The new cluster knows
// at least so many charges, and must replay them without an import.
func (s *systemdDeployment) finishRestoreAndCheckRetries(known int) {
	s.proc[0].WaitForLine("cluster n1 ready")
	s.runPageSteps(restorePage, 3, 3)
	s.wantContains(s.runOnAdminMachine(asAdmin+"onced status | sed -n 1p"), "HELD: ", "payments")
	s.retryAllAndCheckLedger(true)
	s.exportLedger(known)
	s.runSectionAndCheckOutput(restorePage, "From your own records")
	s.retryAllAndCheckLedger(false)
}

// All three machines are lost, and the new one for n1 has another address.
func TestRunbookRestoresFromS3(t *testing.T) {
	t.Parallel()
	server := targettest.StartS3(t)
	s := startDeployment(t)
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	s.switchFromBackupsToArchive(server.URL("payments") + "&region=us-east-1")
	s.chargeNewKeys(s.gatewayURL(), 2)
	s.awaitArchiveUpToDate()
	s.wantContains(s.runOnAdminMachine(commandBlocks(t, backupsPage, "Check the archive")[0]), "a restore reaches index", ": whole: cluster ")
	if metrics := s.metrics(0); strings.Contains(metrics, "onced_backup_") || strings.Contains(metrics, "onced_warning{") {
		t.Errorf("without scheduled backups, want no backup metric and no warning that could fire an alert:\n%s", metrics)
	}
	s.asRoot(0, "ls /var/lib/onced-backups/.witness-*.json")
	known := len(s.sent)

	s.loseDataAndWitnesses()
	s.chargeNewKeys(s.service, 3) // as if these had been decided after the last segment
	s.wantStartRefused(1, "onced backup restore")
	for i := range 3 {
		s.asRoot(i, "rm -r /etc/onced /etc/systemd")
	}

	s.runSectionAndCheckOutput(restorePage, newMachinesHeading)
	prepare, _ := blocksBeforeRestore(t)
	s.runCommandBlocks(prepare...)
	s.asRoot(0, s.archiveRestoreCommands(""))
	s.finishRestoreAndCheckRetries(known)
	s.wantEachKeyRunsOnce()
	s.awaitArchiveUpToDate() // the new machines archive too
}

func startArchivingDeployment(t *testing.T) (s *systemdDeployment, dir string) {
	t.Parallel()
	dir = filepath.Join(t.TempDir(), "archive")
	s = startDeployment(t)
	s.switchFromBackupsToArchive(dir)
	s.setCallerRuleAndStartGateway()
	s.chargeNewKeys(s.gatewayURL(), 1)
	s.awaitArchiveUpToDate()
	return s, dir
}

func (s *systemdDeployment) clusterID() string {
	return regexp.MustCompile(`"clusterId": ?"(\w+)"`).FindStringSubmatch(s.runOnAdminMachine(asAdmin + "onced node ls -o json"))[1]
}

// A namespace is deleted by mistake. After that restore the cluster is lost, with two ids in the archive.
func TestRunbookUndoesANamespaceDeletion(t *testing.T) {
	s, dir := startArchivingDeployment(t)
	former := s.clusterID()
	s.runOnAdminMachine(asAdmin + "onced ns rm payments --force")
	s.awaitArchiveUpToDate()
	out := s.runCommandBlocks(commandBlocks(t, restorePage, mistakeHeading)[0])
	mistake, err := time.Parse(time.RFC3339, regexp.MustCompile(`\d{4}-\S+Z`).FindString(out))
	if err != nil {
		t.Fatalf("reading the time of the deletion from the output: %v\n%s", err, out)
	}
	s.wantContains(s.runCommandBlocks(stepCommands(t, restorePage, 1)[:2]...), "a restore reaches") // no machine is new
	before := mistake.Add(-time.Millisecond).Format(time.RFC3339Nano)                               // the page's second would also undo the charges
	s.runCommandBlocks(manual.ReplaceExample(t, commandBlocks(t, restorePage, mistakeHeading)[1], "2026-12-17T13:00:00Z", before))
	s.finishRestoreAndCheckRetries(len(s.sent))
	s.chargeNewKeys(s.gatewayURL(), 2)
	s.awaitArchiveUpToDate()

	current := s.clusterID()
	s.loseDataAndWitnesses()
	s.wantContains(s.wantRestoreRefused("", "the archive has several clusters"), former, current, "--cluster-id")
	s.asRoot(0, s.archiveRestoreCommands("--cluster-id "+current))
	s.finishRestoreAndCheckRetries(len(s.sent))
	s.wantEachKeyRunsOnce()
	s.awaitArchiveUpToDate()

	// Two hours later, both former clusters are leftovers. The first has the mistake, which the others lack.
	s.runOnAdminMachine("find " + dir + "/" + former + " " + dir + "/" + current + " -type f -exec touch -d '2 hours ago' {} +")
	out = s.runOnAdminMachine(loadArchiveEnv + `onced backup inspect "$ONCED_ARCHIVE"`)
	s.wantContains(out, "import first")
	left := regexp.MustCompile(`(?m)^ +rm -r .*\n`).FindAllString(out, -1)
	s.runOnAdminMachine(strings.Join(left, ""))
	if clusters, err := os.ReadDir(dir); err != nil || len(clusters) != 2 || clusters[0].Name() != s.clusterID() && clusters[1].Name() != s.clusterID() {
		t.Errorf("after %q the archive has %v (%v), want two clusters, including the current one", left, clusters, err)
	}
	s.runOnAdminMachine(commandBlocks(t, backupsPage, "Check the archive")[0])
}

// No node's copy of some segments is left.
func TestRunbookRestoresUpToAGapInTheArchive(t *testing.T) {
	s, dir := startArchivingDeployment(t)
	known := len(s.sent)
	segments := func() []string {
		found, _ := filepath.Glob(filepath.Join(dir, "*", "*", string(archive.KindSegment), "[0-9a-f]*"))
		return found
	}
	kept := map[string]bool{}
	for _, file := range segments() {
		kept[file] = true
	}
	s.chargeNewKeys(s.gatewayURL(), 2)
	s.awaitArchiveUpToDate()
	for _, file := range segments() {
		if !kept[file] {
			s.runOnAdminMachine("rm " + file)
		}
	}
	s.chargeNewKeys(s.gatewayURL(), 3)
	s.awaitArchiveUpToDate()
	s.loseDataAndWitnesses()

	check := strings.TrimSpace(commandBlocks(t, backupsPage, "Check the archive")[0])
	s.wantContains(s.runOnAdminMachine(check+" || echo exit $?"), "it needs --until", "exit 1")
	until := regexp.MustCompile(`--until \d+`).FindString(s.wantRestoreRefused("", "never passes a gap"))
	s.asRoot(0, s.archiveRestoreCommands(until))
	s.finishRestoreAndCheckRetries(known)
	s.wantEachKeyRunsOnce()
}

// The drill has every key, and writes nothing to the archive.
func TestRunbookRestoreDrillLeavesTheArchiveAlone(t *testing.T) {
	s, dir := startArchivingDeployment(t)
	s.runOnAdminMachine("mkdir 10.0.0.9; scp onced-cluster/archive.env 10.0.0.9:")
	there := s.withTestAddresses("cd " + s.dir + "/10.0.0.9; export ONCED_HTTP_ADDR=10.0.0.9:4747 ONCED_PEER_ADDR=10.0.0.9:4748\n")
	drill := manual.ReplaceExample(t, stepCommands(t, backupsPage, 1)[0], "onced server", "exec onced server")
	node := nodetest.StartProgram(t, "bash", "-ec", "PATH="+filepath.Dir(s.binary)+":"+os.Getenv("PATH")+"\n"+there+drill)
	node.WaitForLine("cluster drill ready")

	const ask = asAdmin + "unset ONCED_CA_FILE; export ONCED_ENDPOINTS=http://10.0.0.9:4747\n"
	listKeys := manual.ReplaceExample(t, stepCommands(t, backupsPage, 2)[0], "127.0.0.1", "10.0.0.9")
	if out := s.runCommandBlocks(listKeys); strings.Count(out, "committed") != len(s.sent) {
		t.Errorf("the drill does not have %d keys:\n%s", len(s.sent), out)
	}
	s.wantContains(s.runOnAdminMachine(ask+"ONCED_TOKEN= onced key ls -n payments || true"), "unauthorized")
	if out := s.runOnAdminMachine(ask + "onced node ls -o json"); strings.Contains(out, `"archive"`) {
		t.Errorf("the drill has an archive: %s", out)
	}
	if clusters, err := os.ReadDir(dir); err != nil || len(clusters) != 1 {
		t.Errorf("after the drill the archive has %v (%v), want only the original cluster", clusters, err)
	}

	// The admin's token is lost.
	node.Kill()
	advice := regexp.MustCompile(`\((onced init .*)\), start the node with (.*), and run .*\n(.*)`).FindStringSubmatch(node.Stdout.String())
	if advice == nil {
		t.Fatalf("the restore does not say how to get a new token:\n%s", node.Stdout.String())
	}
	s.runOnAdminMachine(there + advice[1])
	again := strings.TrimSpace(drill[strings.Index(drill, "exec onced server"):]) + " " + advice[2]
	nodetest.StartProgram(t, "bash", "-ec", "PATH="+filepath.Dir(s.binary)+":$PATH\n"+there+again).WaitForLine("cluster drill ready")
	s.wantContains(s.runOnAdminMachine(there+advice[3]), "onced_a_")
	s.wantEachKeyRunsOnce()
}
