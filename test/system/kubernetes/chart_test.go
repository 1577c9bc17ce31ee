//go:build linux

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func runInRepository(script string) (string, error) {
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir = repositoryRoot
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestTheManifestIsNotStale(t *testing.T) {
	want, err := runInRepository("deploy/manifest.sh")
	if got, _ := os.ReadFile(filepath.Join(repositoryRoot, "deploy/kubernetes/onced.yaml")); err != nil || string(got) != want {
		t.Errorf("the manifest differs from the chart; run: deploy/manifest.sh >deploy/kubernetes/onced.yaml (%v)", err)
	}
}

func TestChartRejectsInvalidValuesByName(t *testing.T) {
	for flags, says := range map[string]string{
		"onced --set image=":                               "image is required: push one with deploy/image.sh",
		"onced --set replicas=2":                           "at '/replicas': value must be one of 1, 3, 5, 7",
		"onced --set replicaCount=3":                       "'replicaCount' not allowed",
		"onced --set storage.size=20":                      "at '/storage/size'",
		"onced --set settings.bootstrap=auto":              "'bootstrap' not allowed",
		"onced --set settings.raft-multiplier=11":          "at '/settings/raft-multiplier'",
		"onced --set backups.upload.enabled=true":          "at '/backups/upload/command'",
		"onced --set podLabels.app=other":                  "the label app selects the pods",
		"onced --set monitoring.alerts=true.yaml":          "--set-file",
		"onced --set fullnameOverride=My.keys":             "at '/fullnameOverride'",
		"onced --set tlsCASecret=roots":                    "tlsCASecret needs tlsSecretSuffix",
		"onced --set archive.url=https://s3.example.com/b": "archive.url must be s3://",
		"onced --set archive.url=/var/lib/onced/archive":   "archive.url must be s3://",
		"onced --set archive.url=s3://id:se/cret@b/p":      "archive.url must not contain credentials",
		"onced --set archive.keep=48":                      "at '/archive/keep'",
		"my.keys":                                          "the release name must",
	} {
		out, err := runInRepository("helm template " + strings.Replace(flags+" ", " ", " deploy/chart --set image=onced:1 ", 1))
		if err == nil || !strings.Contains(out, says) {
			t.Errorf("%s: want an error with %q:\n%.500s", flags, says, out)
		}
	}
}

func TestChartValuesAppearInRenderedObjects(t *testing.T) {
	out, err := runInRepository(`helm template keys deploy/chart -n pay --set image=onced:1,replicas=7,storage.className=fast,monitoring.tokenSecret=scrape,encryptionSecret=vault \
		--set-json 'settings={"snapshot-threshold":2000000,"log-format":"text"}' --set-file monitoring.alerts=deploy/monitoring/alerts.yaml`)
	if err != nil {
		t.Fatalf("helm template failed: %v\n%s", err, out)
	}
	for _, want := range []string{
		`ONCED_SNAPSHOT_THRESHOLD, value: "2000000"`, `ONCED_LOG_FORMAT, value: "text"`, "$(POD_NAME).keys-nodes.pay.svc:4747", "secretName: keys-6",
		`storageClassName: "fast"`, "kind: PodMonitor", "alert: OncedBackupsGiveWay", "{{ $labels.",
		`secretName: "vault"`, "ONCED_ENCRYPTION_KEY_FILE, value: /etc/onced-encryption/encryption.keys", "mountPath: /etc/onced-encryption,",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the rendered chart lacks %s", want)
		}
	}
	if out, err := runInRepository("helm lint --strict deploy/chart --set image=onced:1"); err != nil {
		t.Errorf("helm lint failed: %v\n%s", err, out)
	}
}

func TestChartUsesExternalTLSSecretsInAllObjects(t *testing.T) {
	const render = `helm template keys deploy/chart -n pay --set image=onced:1,tlsSecretSuffix=-tls,monitoring.tokenSecret=scrape \
		--set backups.upload.enabled=true,backups.upload.image=x,backups.upload.command={x} `
	for flags, wants := range map[string][]string{
		"": {
			"{name: tls-keys-2, secret: {secretName: keys-2-tls, defaultMode: 0440, optional: false}}", "keys-3-tls, defaultMode: 0440, optional: true",
			"{name: tls-keys-2, mountPath: /etc/onced-tls/keys-2,", "ONCED_TLS_DIR, value: /etc/onced-tls/$(POD_NAME)}",
			"{name: certificate, secret: {secretName: keys-0-tls,", `serverName: keys.pay.svc, ca: {secret: {name: "keys-0-tls"`,
		},
		"--set tlsCASecret=roots": {
			"{name: tls-keys-2, projected: {defaultMode: 0440, sources: [{secret: {name: keys-2-tls,", `{secret: {name: "roots", items: [{key: ca.crt,`,
			"{name: certificate, projected:", `ca: {secret: {name: "roots"`,
		},
	} {
		out, err := runInRepository(render + flags)
		if err != nil {
			t.Fatalf("helm template with flags %q failed: %v\n%s", flags, err, out)
		}
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("with flags %q the rendered chart lacks %s", flags, want)
			}
		}
		if own := regexp.MustCompile(`node\.crt|"https://127\.0\.0\.1|localhost`).FindString(out); own != "" {
			t.Errorf("with flags %q the chart uses %s, which needs a certificate of onced init", flags, own)
		}
	}
}

func TestChartPassesArchiveSettingsToPods(t *testing.T) {
	for flags, want := range map[string]struct{ has, lacks []string }{
		"": {lacks: []string{"ARCHIVE", "AWS_"}},
		`--set 'archive.url=s3://b/p?region=r&endpoint=https://s3:9000' --set archive.credentialsSecret=s3,archive.caSecret=ca,archive.keep=7d,settings.backup-every=0`: {has: []string{
			"ONCED_ARCHIVE value: s3://b/p?region=r&endpoint=https://s3:9000", "ONCED_ARCHIVE_KEEP value: 7d",
			`ONCED_BACKUP_EVERY, value: "0"`, "ONCED_BACKUP_DIR",
			"key: AWS_SECRET_ACCESS_KEY name: s3 optional: true", "AWS_EC2_METADATA_DISABLED", `secretName: "ca"`, "mountPath: /etc/onced-archive-ca,",
		}},
		`--set archive.url=s3://b,serviceAccount.create=true,serviceAccount.annotations.role=r`: {
			has:   []string{`annotations: {"role":"r"}`, `serviceAccountName: "keys"`},
			lacks: []string{"AWS_"},
		},
		// For a drill.
		"--set archive.credentialsSecret=s3": {
			has:   []string{"AWS_ACCESS_KEY_ID"},
			lacks: []string{"ONCED_ARCHIVE"},
		},
		`--set archive.url=/nfs/onced --set-json 'extraVolumeMounts=[{"name":"nfs","mountPath":"/nfs"}]'`: {has: []string{"ONCED_ARCHIVE value: /nfs/onced"}},
		"--set archive.url=s3://b,networkPolicy.enabled=true": {
			has:   []string{"policyTypes: [Ingress]"},
			lacks: []string{"egress:"},
		},
		`--set networkPolicy.enabled=true --set-json 'networkPolicy.egress=[{"ports":[{"port":443}]}]'`: {has: []string{
			"policyTypes: [Ingress, Egress]", "egress: - ports: [{port: 4747}, {port: 4748}] to:", "{port: 53, protocol: UDP}", `- {"ports":[{"port":443}]}`,
		}},
	} {
		out, err := runInRepository("helm template keys deploy/chart --set image=onced:1 " + flags)
		if err != nil {
			t.Fatalf("helm template with flags %q failed: %v\n%s", flags, err, out)
		}

		out = strings.Join(strings.Fields(out), " ")
		for _, text := range slices.Concat(want.has, want.lacks) {
			if has := strings.Contains(out, text); has != slices.Contains(want.has, text) {
				t.Errorf("with flags %q: the rendered chart contains %s = %v, want %v", flags, text, has, !has)
			}
		}
	}
}

// The upload's probe runs in a network of its own, in which only the test sends.
func TestUploadLivenessProbeFailsOnlyWithoutProgress(t *testing.T) {
	const render = "helm template keys deploy/chart -s templates/backupjob.yaml " +
		"--set image=onced:1,backups.upload.enabled=true,backups.upload.image=x --set backups.upload.command="
	if out, err := runInRepository(render + "{/upload}"); err != nil ||
		strings.Contains(out, "livenessProbe") || strings.Contains(out, "activeDeadlineSeconds") {
		t.Errorf("an image that may lack a shell has a probe or a deadline: %s", out)
	}
	out, _ := runInRepository(render + "{/bin/sh}")
	found := regexp.MustCompile(`(?s)livenessProbe.*- \|\n(.*?)\n +securityContext`).FindStringSubmatch(out)
	if found == nil {
		t.Fatalf("the backup job has no liveness probe, although its command is a shell: %s", out)
	}
	cmd := exec.Command("unshare", "--net", "bash", "-c", `ip link set lo up
for kB in 0 1200 100 100 1200 0; do
	for _ in $(seq $kB); do printf %1000s >/dev/udp/127.0.0.1/9; done
	sh -c "$0" && echo -n 'passes ' || echo -n 'fails '
done`, strings.ReplaceAll(found[1], "/tmp", t.TempDir()))
	if got, err := cmd.CombinedOutput(); string(got) != "fails passes fails fails passes fails " {
		t.Errorf("results of the liveness probe = %q (%v), want a pass only after each 1200 kB upload", got, err)
	}
}

func TestChartSupportsCommonHelmValues(t *testing.T) {
	out, err := runInRepository(`helm template my.keys deploy/chart -n pay --set image=onced:1,fullnameOverride=keys,serviceAccount.create=true,backups.upload.enabled=true,backups.upload.image=x,backups.upload.command={x} \
		--set-json 'affinity={"podAntiAffinity":{"requiredDuringSchedulingIgnoredDuringExecution":[{"topologyKey":"rack"}]}}' \
		--set-json 'topologySpreadConstraints=[{"maxSkew":2}]' --set-json 'extraEnv=[{"name":"TZ","value":"UTC"}]' \
		--set-json 'extraVolumes=[{"name":"more","emptyDir":{}}]' --set-json 'extraVolumeMounts=[{"name":"more","mountPath":"/more"}]'`)
	if err != nil || strings.Contains(out, "my.keys") {
		t.Fatalf("helm template with fullnameOverride: error = %v, want none, and no my.keys in:\n%s", err, out)
	}
	for _, want := range []string{
		"https://keys-2.keys-nodes.pay.svc:4747", "kind: ServiceAccount", `serviceAccountName: "keys"`,
		"topologyKey: rack", "topologyKey: kubernetes.io/hostname",
		`{"labelSelector":{"matchLabels":{"app":"keys"}},"maxSkew":2}`, `"name":"TZ"`, `"emptyDir":{}`, `"mountPath":"/more"`,
		"default-container: onced", "port: 4747, appProtocol: https",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the rendered chart lacks %s", want)
		}
	}
	// helm upgrade --reuse-values leaves out the values that a release did not have.
	missing := "tlsSecretSuffix=null,tlsCASecret=null,fullnameOverride=null,affinity=null," +
		"topologySpreadConstraints=null,serviceAccount=null,extraEnv=null,extraVolumes=null,extraVolumeMounts=null," +
		"archive=null,networkPolicy.egress=null,networkPolicy.enabled=true"
	if out, err := runInRepository("helm template onced deploy/chart --set image=onced:1," + missing); err != nil {
		t.Errorf("helm template without the values that old releases lack failed: %v\n%s", err, out)
	}
}

// A command that waits has a time limit, or says again and again what it waits for.
func TestDocumentedWaitsTimeOutOrPrintProgress(t *testing.T) {
	waits := regexp.MustCompile(`^(until|while) |kubectl .*\b(delete (pod|pvc|node|namespace|statefulset)|wait|drain|rollout status) `)
	ends := regexp.MustCompile(`--timeout|--wait=false|--force|echo 'waiting for `)
	seen := 0
	var blocks []string
	for _, page := range kubernetesPages(t) {
		blocks = append(blocks, page.ShellBlocks()...)
	}
	for _, block := range blocks {
		for line := range strings.Lines(block) {
			if !waits.MatchString(line) {
				continue
			}
			seen++
			if !ends.MatchString(line) {
				t.Errorf("a command of the manual may wait for ever: %s", line)
			}
			// kubectl can miss the deletion of a pod whose name comes back at once, as in a StatefulSet.
			if strings.Contains(line, "delete pod") && strings.Contains(line, "--timeout") {
				t.Errorf("a command of the manual may time out although the pod is gone: %s", line)
			}
		}
	}
	if seen < 10 {
		t.Errorf("found %d commands that wait in the manual, want at least 10", seen)
	}
}

// The runbooks run only in the soak, so this notices earlier that a page has lost their blocks.
func TestRunbooksHaveTheExpectedCommandBlocks(t *testing.T) {
	for heading, want := range map[string]int{
		"Install": 1, "Call from another namespace": 2, "Upgrade": 1, "Renew the certificates": 1, "Uninstall": 1,
		"Connect from your machine": 1, "From three nodes to five": 2, "Drain a machine": 1, "Enlarge the volumes": 1,
		"Monitoring and network policy": 1, "From the manifest": 1, "Turn on the archive": 2, "Upload backups": 1,
		"A lost volume": 1, "A dead machine": 2, "Take the nodes offline": 1, recoverSection: 2, "Or restore from the archive": 4,
		restoreSection: 4, "Then start again": 4,
	} {
		if got := len(commandsFromManual(t, heading)); got != want {
			t.Errorf("%q has %d blocks, and the tests expect %d", heading, got, want)
		}
	}
	if commandsFromManual(t, "Then start again")[1] != commandsFromManual(t, "Connect from your machine")[0] {
		t.Error(`"Then start again" connects the shell with other commands than "Connect from your machine"`)
	}
}
