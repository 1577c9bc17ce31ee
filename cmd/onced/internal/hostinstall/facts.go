package hostinstall

import (
	"maps"
	"strings"

	"github.com/onced/onced/internal/pki"
)

// hostFacts is all that decidePlan knows of a host.
type hostFacts struct {
	binaryDiffers bool         // the installed binary is missing, or not the running one
	versions      string       // of that binary and of this one, for the operator; "": unknown
	folder        *folderFacts // nil: none was given
	services      []serviceFacts
}

// folderFacts describes the folder on the command line.
type folderFacts struct {
	path    string // absolute, without links
	missing bool
	tree    fileTree

	isLink       bool
	isShared     bool   // it is a home directory, or others keep their files in it
	keepBecause  string // why it must not be deleted; "": it may be
	hasLeftover  bool   // a killed run has renamed it, and not finished its deletion
	wasInstalled bool   // it is missing because a run has deleted it, and its service runs
}

// fileTree is the content of a directory, by relative paths.
type fileTree struct {
	files  map[string]string // the text of each regular file
	dirs   []string
	others map[string]string // what each other entry is, as in "a symbolic link"
	owners map[int]bool      // the uids of the directory and its entries
}

// serviceFacts describes a node or a gateway, whether the host has one or not.
type serviceFacts struct {
	name Service

	unit          string // the installed text; "": there is none
	unitIsLink    bool
	running       bool
	enabled       bool
	invocationID  string // systemd's id of the running process
	runsOtherCode bool   // the running process is not this binary

	unfinished  bool // a run has changed the service, and was killed before the service responded
	restartOwed bool // that run has not restarted the service

	user       *account // nil: there is none
	hasGroup   bool
	uidTakenBy string // the user who has the uid that a new user would get

	installed       fileTree
	loadsSealedKeys bool // a drop-in gives it sealed keys, wherever their file is

	// The facts below describe the service as it would be after the installation.
	settings    *Settings // nil: it has no settings file, or they are invalid
	settingsErr error
	ready       bool // the running process responds 200 at /readyz, or is only drained

	hasPrivateTmp bool // systemd deletes what it writes to /tmp

	// Of a node:
	formerKeyIDs   []string // the encryption keys that the installed settings give it
	hasData        bool     // its data directory holds a started node
	dataNodeID     string   // the node that has created the data directory, started or not
	dataErr        error    // this binary cannot read the data
	data, backups  diskFacts
	addressIsLocal bool
	addressIsNear  bool   // the address is in a network of this host, so no NAT translates it
	localMember    string // another node of the settings that has an address of this host

	// Of a gateway:
	former           *Settings // the installed ones, if it runs and has a folder; nil also if they are invalid
	editedSinceStart bool      // the installed file may not be what the running process uses
	refusesFile      bool      // the running process serves an earlier file than the installed one
	hasRunRequests   bool      // it has passed guarded requests to the service
	routeLog         *string   // its log about its routes, if its file is edited and it keeps no accepted one
	hasStaleState    bool      // its state directory is from before a downgrade, so its accepted file may lack later routes
	hasFormerFiles   bool      // an unfinished run has kept the files with which it was ready
	foreignAddress   string    // one to listen on that this host does not have
}

// account is a user of the host.
type account struct {
	uid, gid int
	groups   []int
}

// diskFacts describes the data or the backup directory.
type diskFacts struct {
	dir          string
	exists       bool
	isMountPoint bool
	unmounted    string // a mount point of /etc/fstab, at or above dir, where nothing is mounted
	device       uint64
	owner        int
	isPrivate    bool // only its owner may write to it
}

// Settings is what the installation needs to know of a service's valid settings.
type Settings struct {
	ProbeAddress string   // where it listens for /healthz and /readyz, as host:port
	Files        []string // those that the settings name; after the read, only those in the settings directory, relative to it

	// Of a node:
	NodeID         string
	TLSDir         string
	certificates   *pki.Loaded // nil: it has no TLS
	DataDir        string
	BackupDir      string
	StoragePaths   map[string]string // where it writes, by the names of the settings
	OverriddenDirs map[string]string // those that its file sets outside its folder, and that the unit replaces
	PeerAddress    string            // as the other nodes know it
	OtherMembers   map[string]string // the peer addresses of the other nodes, by their ids
	Founds         bool              // without data, it would be one of a cluster's first nodes, and needs its backup directory
	KeyIDs         []string          // of its encryption keys

	// Of a gateway:
	ListenAddress        string
	Token                string   // "": it is in no file that can be read
	RefusalOfCredentials string   // the cluster's refusal of them, if it was asked
	UnsafeChanges        []string // how retries of requests from before the installation could run again
	Permit               string   // the value of --allow-route-changes with which a start makes those changes; "": it needs none
	LostRoutes           []string // those in RouteLog that the installed file does not guard

	HasStateDir     bool // a gateway that keeps its accepted file has started on this host
	HasAcceptedFile bool
	IsAccepted      bool // that file has these settings
	AcceptedText    string

	DiffersOnlyInRoutes bool     // from the accepted file
	ReloadableFiles     []string // those of Files that a running gateway reads again, and that a reload checks
}

// SettingsRequest has what the unit would start a service with.
type SettingsRequest struct {
	Service     Service
	Args        []string // those after "onced server" or "onced gateway"
	Environment []string
	FormerFile  string // the gateway's file that is replaced; "": none
	HasRouteLog bool   // compare the installed file with the routes in RouteLog
	RouteLog    string

	HasCredentials bool // systemd gives the service files that only the service can see
	AskCluster     bool // whether it accepts the gateway's credentials
	Quiet          bool // print no warnings
}

// RestorePaths leads the paths of a draft back to the settings directory.
func (r SettingsRequest) RestorePaths(text string) string {
	return strings.NewReplacer(formerGatewayFile, r.Service.settingsFileName(), draftDir, r.Service.settingsDir()).Replace(text)
}

// SettingsReader validates the settings of a service, and opens a connection only for AskCluster. It is
// called in a child process, with the service's user, working directory and variables.
type SettingsReader func(SettingsRequest) (*Settings, error)

// detectService returns the service whose settings file the folder has. It is "" for none, or both.
func (f *folderFacts) detectService() (found Service) {
	if f == nil {
		return ""
	}
	for _, s := range allServices {
		if _, has := f.tree.files[s.settingsFileName()]; has && found != "" {
			return ""
		} else if has {
			found = s
		}
	}
	return found
}

// folderOf returns the folder if it is for this service, and otherwise nil.
func (h hostFacts) folderOf(s Service) *folderFacts {
	if h.folder.detectService() != s {
		return nil
	}
	return h.folder
}

// isAffected reports whether the installation concerns a service. All services of a host share one binary.
func (h hostFacts) isAffected(s serviceFacts) bool {
	return h.folderOf(s.name) != nil || s.exists() && (h.folder == nil || h.binaryDiffers || s.unfinished)
}

func (s serviceFacts) exists() bool {
	return s.unit != "" || s.unitIsLink || s.running || s.installed.has(s.name.settingsFileName())
}

func (t fileTree) has(name string) bool {
	_, isFile := t.files[name]
	return isFile || t.others[name] != ""
}

// keepsAcceptedFile reports whether the installed unit gives a gateway a state directory, as none up to 0.9.0 does.
func (s serviceFacts) keepsAcceptedFile() bool { return strings.Contains(s.unit, "ONCED_STATE_DIR=") }

// hasNeverServed reports whether no file of a gateway has guarded a request, so that any file may replace it.
func (s serviceFacts) hasNeverServed() bool {
	return s.keepsAcceptedFile() && s.settings.HasStateDir && !s.settings.HasAcceptedFile && !s.ready && !s.hasRunRequests
}

// hasSealedKeys reports whether the node gets its encryption keys as a credential of systemd.
func (s serviceFacts) hasSealedKeys(folder *folderFacts) bool {
	return s.loadsSealedKeys || s.installed.has(sealedKeyFile) || folder != nil && folder.tree.has(sealedKeyFile)
}

// selectFilesToCopy returns the files of the folder that the settings directory lacks, or has with another text.
func (s serviceFacts) selectFilesToCopy(folder *folderFacts) map[string]string {
	if folder == nil {
		return nil
	}
	changed := map[string]string{}
	for name, text := range folder.tree.files {
		if old, has := s.installed.files[name]; !has || old != text {
			changed[name] = text
		}
	}
	if s.settings != nil { // until they are read, any name could be one that they use
		maps.DeleteFunc(changed, func(name, _ string) bool { return s.isLitter(name) })
	}
	if s.hasSealedKeys(folder) {
		delete(changed, keyFile)
	}
	return changed
}

// uidForNewUser returns the uid that the user of a service gets. 0 leaves the choice to useradd.
func (o Options) uidForNewUser(s Service) int {
	if o.UID == 0 && s == Node {
		return DefaultNodeUID
	}
	return o.UID
}
