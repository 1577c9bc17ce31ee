package hostinstall

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/systemdunit"
	"github.com/onced/onced/internal/build"
	"github.com/onced/onced/internal/netaddr"
)

// factGatherer reads the facts of this host. It changes nothing outside runDir.
type factGatherer struct {
	options  Options
	binary   []byte // the running one
	warnings io.Writer
}

func (g factGatherer) gatherHostFacts(ctx context.Context) (h hostFacts, err error) {
	if h.binaryDiffers = !g.isRunningBinary(binaryPath); h.binaryDiffers {
		h.versions = describeVersions(ctx)
	}
	for _, name := range allServices {
		s, err := g.gatherServiceFacts(ctx, name)
		if err != nil {
			return h, err
		}
		h.services = append(h.services, s)
	}

	if g.options.Folder != "" {
		if h.folder, err = gatherFolderFacts(ctx, g.options.Folder, h.services); err != nil {
			return h, err
		}
		if h.folder.missing || checkFolder(h.folder) != nil {
			return h, nil
		}
	}

	for i := range h.services {
		s := &h.services[i]
		if !h.isAffected(*s) {
			continue
		}
		if err := g.gatherSettings(ctx, s, h.folderOf(s.name)); err != nil {
			return h, err
		}
		if err := gatherStateBehindSettings(ctx, s); err != nil {
			return h, err
		}
	}
	return h, nil
}

func (g factGatherer) isRunningBinary(path string) bool {
	content, err := os.ReadFile(path)
	return err == nil && bytes.Equal(content, g.binary)
}

// describeVersions asks the installed binary for its version, unless another user than root could have written it.
func describeVersions(ctx context.Context) string {
	var file unix.Stat_t
	if unix.Lstat(binaryPath, &file) != nil || file.Uid != 0 || file.Mode&0o022 != 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	installed, err := runProgram(ctx, binaryPath, "version")
	if err != nil {
		return ""
	}
	return fmt.Sprintf("\n  from: %s\n  to:   onced %v", strings.TrimSpace(installed), build.Read())
}

// isChangedSinceStart compares the ctime, which no copy or rename preserves, of a file and of a link to it.
func isChangedSinceStart(file string, state unitState) bool {
	var uptime unix.Timespec
	var link, target unix.Stat_t
	startedAt, err := strconv.ParseInt(state["ExecMainStartTimestampMonotonic"], 10, 64)
	if errors.Join(err, unix.ClockGettime(unix.CLOCK_MONOTONIC, &uptime), unix.Lstat(file, &link), unix.Stat(file, &target)) != nil {
		return true
	}
	start := time.Now().UnixNano() - uptime.Nano() + startedAt*int64(time.Microsecond)
	return max(link.Ctim.Nano(), target.Ctim.Nano()) > start
}

// readRouteLog returns what a gateway's process has logged about its routes, or "" if the journal does not say.
func readRouteLog(ctx context.Context, invocationID string) string {
	ctx, cancel := context.WithTimeout(ctx, factsLimit/2)
	defer cancel()
	log, err := runProgram(ctx, "journalctl", "--no-pager", "--all", "--output=cat",
		"--grep=a route is guarded|reloaded|: gateway on ", "_SYSTEMD_INVOCATION_ID="+invocationID)
	if err != nil {
		return ""
	}
	return log
}

// gatherServiceFacts reads what does not depend on the settings.
func (g factGatherer) gatherServiceFacts(ctx context.Context, name Service) (s serviceFacts, err error) {
	state, err := readUnitState(ctx, name)
	if err != nil {
		return s, err
	}
	s = serviceFacts{name: name, running: state.isRunning(), enabled: state["UnitFileState"] == "enabled", invocationID: state["InvocationID"]}
	s.runsOtherCode = s.running && !g.isRunningBinary("/proc/"+state["MainPID"]+"/exe")
	s.editedSinceStart = s.running && name == Gateway && isChangedSinceStart(name.settingsDir()+"/"+name.settingsFileName(), state)
	s.refusesFile = s.running && state.describeRefusedFile() != ""

	if mark, err := os.ReadFile(name.unfinishedPath()); err == nil {
		s.unfinished, s.restartOwed = true, len(mark) > 0 && string(mark) == s.invocationID
		s.hasFormerFiles = name == Gateway && isPresent(formerGatewayPath)
	}

	if info, err := os.Lstat(name.unitPath()); err == nil && !info.Mode().IsRegular() {
		s.unitIsLink = true
	} else if err == nil {
		unit, err := os.ReadFile(name.unitPath())
		if err != nil {
			return s, err
		}
		s.unit, s.unitIsLink = string(unit), len(unit) == 0 // systemd takes an empty unit for a masked one
	}
	s.hasStaleState = name == Gateway && s.unit != "" && !s.keepsAcceptedFile() && isPresent(gatewayStateDir)
	if s.editedSinceStart && !s.keepsAcceptedFile() {
		s.routeLog = new(readRouteLog(ctx, s.invocationID))
	}
	start, _ := systemdunit.ResolveStart(name.unitName(), "", filepath.Clean) // gatherSettings reports its errors
	s.loadsSealedKeys = slices.ContainsFunc(start.SealedFiles, func(file string) bool { return strings.HasPrefix(file, keyFile) })

	if s.installed, err = readFileTree(name.settingsDir()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	return s, g.gatherUserFacts(ctx, &s)
}

func (g factGatherer) gatherUserFacts(ctx context.Context, s *serviceFacts) (err error) {
	if s.user, s.hasGroup, err = lookUpAccount(ctx, s.name); err != nil {
		return err
	}
	if uid := g.options.uidForNewUser(s.name); uid != 0 && s.user == nil {
		entry, err := lookUpEntry(ctx, "passwd", strconv.Itoa(uid))
		if entry != nil {
			s.uidTakenBy = entry[0]
		}
		return err
	}
	return nil
}

// gatherStateBehindSettings reads the disks and the process that the settings lead to.
func gatherStateBehindSettings(ctx context.Context, s *serviceFacts) (err error) {
	if s.settings == nil {
		return nil
	}
	inUse := cmp.Or(s.former, s.settings)
	if s.running {
		_, notReady := probeService(ctx, inUse, "/readyz")
		s.ready = notReady == nil
	}

	if s.name == Gateway {
		if s.running {
			metrics, _ := probeService(ctx, inUse, "/metrics")
			s.hasRunRequests = strings.Contains(metrics, "\nonced_gateway_upstream_seconds_count")
		}
		for _, address := range []string{s.settings.ProbeAddress, s.settings.ListenAddress} {
			if host := netaddr.Host(address); host != "" && !netaddr.IsLocal(ctx, host) {
				s.foreignAddress = address
			}
		}
		return nil
	}

	if s.data, err = gatherDiskFacts(s.settings.DataDir); err != nil {
		return fmt.Errorf("the data directory cannot be checked: %w", err)
	}
	if s.backups, err = gatherDiskFacts(s.settings.BackupDir); err != nil {
		return fmt.Errorf("the backup directory cannot be checked: %w", err)
	}
	standing, err := cluster.InspectDataDir(s.settings.DataDir, build.Read().Version)
	s.hasData, s.dataNodeID, s.dataErr = standing.Started || err != nil, standing.NodeID, err

	gatherAddressFacts(ctx, s)
	return nil
}

func gatherAddressFacts(ctx context.Context, s *serviceFacts) {
	host := netaddr.Host(s.settings.PeerAddress)
	if s.addressIsLocal = netaddr.IsLocal(ctx, host); s.addressIsLocal {
		return
	}

	for id, address := range s.settings.OtherMembers {
		if netaddr.IsLocal(ctx, netaddr.Host(address)) {
			s.localMember = id
		}
	}
	networks, _ := net.InterfaceAddrs()
	s.addressIsNear = slices.ContainsFunc(networks, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.Contains(net.ParseIP(host))
	})
}
