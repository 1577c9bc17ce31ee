//go:build linux

package e2e

import (
	"path/filepath"
	"strings"

	"github.com/onced/onced/internal/lab/manual"
)

func encryptAndRotate(o operatorShell, s *shopClient) {
	page := manual.Read(o, filepath.Join(repositoryRoot, "docs/security/encryption.md"))
	s.forgetOrders()
	for _, block := range page.Section("On Kubernetes").ShellBlocks() {
		s.assertNoDowntime(o, func() { o.run(block) })
	}
	out := o.run("kubectl -n onced exec onced-1 -- onced encryption status")
	if !strings.Contains(out, "Encryption is on") || !strings.Contains(out, "needed until") {
		o.Errorf("status after a key rotation: want encryption on and the old key still needed, got: %s", out)
	}
}
