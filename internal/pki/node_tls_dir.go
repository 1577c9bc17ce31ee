package pki

import (
	"log/slog"
	"os"
	"path/filepath"
)

// OpenNode is Open for the TLS directory of a node. It calls NodeFiles at each poll, so a
// running node can switch from node.crt to tls.crt.
func OpenNode(dir string, check func(*Loaded) error, log *slog.Logger) (*Source, error) {
	return openReloadingCertificates(func() Files { return NodeFiles(dir) }, check, log)
}

// NodeFiles returns the files in the TLS directory of a node. Issuers write tls.crt, and
// onced init writes node.crt. If there are both, tls.crt counts unless it has no name of a
// cluster: then it belongs to a gateway that shares the directory.
func NodeFiles(dir string) Files {
	named := func(base string) Files {
		return Files{
			Cert: filepath.Join(dir, base+".crt"),
			Key:  filepath.Join(dir, base+".key"),
			CA:   filepath.Join(dir, "ca.crt"),
		}
	}
	issued, own := named("tls"), named("node")
	if _, err := os.Stat(own.Cert); err != nil {
		return issued
	}
	text, err := ReadPEM(issued.Cert)
	if os.IsNotExist(err) {
		return own
	}
	if leaf := firstCertificateInPEM(text); leaf != nil {
		if _, ofCluster := NameIn(leaf); !ofCluster {
			return own
		}
	}
	return issued // even if it is damaged: the node must not go back to an older certificate in silence
}
