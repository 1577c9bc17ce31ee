// Package hostinstall makes a systemd host a node or a gateway, and upgrades it. It gathers the facts of
// the host, decides on a plan in a pure function, and then takes the steps of that plan.
//
// The host's files are its only lasting state. Each step is atomic, so a run that was killed leaves facts
// from which the next run plans the rest.
package hostinstall

import "fmt"

// Service is the name of a unit, of its user and group, and of its directory in /etc.
type Service string

// The services of a host, in the order of their restarts.
const (
	Node    Service = "onced"
	Gateway Service = "onced-gateway"
)

var allServices = []Service{Node, Gateway}

// DefaultNodeUID is the same on all hosts, so that nodes can read each other's files in a shared archive.
const DefaultNodeUID = 747

const (
	binaryPath = "/usr/local/bin/onced"
	unitDir    = "/etc/systemd/system"

	// runDir is in memory, so that no secret reaches a disk, and a reboot empties it.
	runDir = "/run/onced-install"

	// gatewayReloadSocket is where the unit puts it.
	gatewayReloadSocket = "/run/onced-gateway/reload.sock"

	gatewayStateDir = "/var/lib/onced-gateway"

	// permitDropInPath gives a gateway's next start the value of --allow-route-changes. That value is spent once the
	// file is accepted, so the drop-in may stay until the next boot.
	permitDropInPath = "/run/systemd/system/onced-gateway.service.d/zz-allow-route-changes.conf"
	permitDropIn     = "# Written by onced install. It accepts one file, once.\n[Service]\nEnvironment=ONCED_ALLOW_ROUTE_CHANGES=%s\n"

	keyFile       = "encryption.keys"
	sealedKeyFile = keyFile + ".cred"
)

func (s Service) unitName() string    { return string(s) + ".service" }
func (s Service) unitPath() string    { return unitDir + "/" + s.unitName() }
func (s Service) settingsDir() string { return "/etc/" + string(s) }

func (s Service) settingsFileName() string {
	if s == Node {
		return "onced.toml"
	}
	return "gateway.toml"
}

// unfinishedPath names a file that exists from the first change to the service until the service responds.
// If the service must restart, the file has the invocation id of the process that is to be replaced.
func (s Service) unfinishedPath() string { return runDir + "/" + string(s) + ".unfinished" }

// deletedFolderPath names a file with the path of the folder that was last installed and deleted.
func (s Service) deletedFolderPath() string { return runDir + "/" + string(s) + ".folder" }

// Refusal says why nothing was changed, and what to do about it.
type Refusal struct{ Message, Hint string }

func (r *Refusal) Error() string { return r.Message }

func newRefusal(hint, format string, args ...any) *Refusal {
	return &Refusal{fmt.Sprintf(format, args...), hint}
}

// Options are the arguments of onced install.
type Options struct {
	Folder            string // "": upgrade the host
	UID               int    // of a user that is created; 0: the default
	DryRun            bool
	AllowDowntime     bool
	AllowRouteChanges bool
	DiscardEdits      bool
}
