package hostinstall

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// action is the kind of a step.
type action string

const (
	checkStop      action = "check stop"
	reloadGateway  action = "reload"
	keepFormer     action = "keep former"
	applyByReload  action = "apply by reload"
	markUnfinished action = "mark unfinished"
	installBinary  action = "install binary"
	createUser     action = "create user"
	createGroup    action = "create group"
	removeState    action = "remove state"
	writePermit    action = "write permit"
	installUnit    action = "install unit"
	copyFile       action = "copy file"
	ownSettings    action = "own settings"
	ownBackupDisk  action = "own backup disk"
	reloadSystemd  action = "reload systemd"
	enableService  action = "enable"
	startService   action = "start"
	restartService action = "restart"
	awaitLive      action = "await live"
	awaitReady     action = "await ready"
	warnIfNotReady action = "warn if not ready"
	renameFolder   action = "rename folder"
	shredFolder    action = "shred folder"
)

// step is one thing to do to the host.
type step struct {
	action        action
	service       *serviceFacts // nil: the step concerns no single service
	description   string        // for the operator; "": it is not printed
	name, content string        // of the file that the step writes
	goesBack      bool          // if it fails, the gateway gets its former files
}

// plan is what an installation does, and what it says before and afterwards.
type plan struct {
	services []Service // those that are affected
	warnings []string
	steps    []step
	notes    []string
}

func (p *plan) addStep(a action, s *serviceFacts, format string, args ...any) {
	p.steps = append(p.steps, step{action: a, service: s, description: fmt.Sprintf(format, args...)})
}

// decidePlan returns the steps that bring a host from its facts to what the options ask for, or a *Refusal.
// It reads and changes nothing.
func decidePlan(h hostFacts, o Options) (p plan, err error) {
	if h.folder != nil && h.folder.missing {
		return planMissingFolder(h.folder)
	}
	if err := checkFolder(h.folder); err != nil {
		return plan{}, err
	}

	var changes []serviceChange
	for _, s := range h.services {
		if !h.isAffected(s) {
			continue
		}
		c := newServiceChange(h, s, o)
		if err := c.check(); err != nil {
			return plan{}, err
		}
		changes, p.services = append(changes, c), append(p.services, s.name)
		p.warnings = append(p.warnings, c.listWarnings()...)
	}
	if changes == nil {
		return plan{}, newRefusal("to install one, name its folder, as in: ./onced install n1", "this host has no node and no gateway to upgrade")
	}

	for _, c := range changes {
		c.planStopCheck(&p)
		c.planReload(&p)
	}
	for _, c := range changes {
		c.planUnfinishedMark(&p)
	}
	// A new binary runs under an old unit, but not always the reverse. That matters if the host reboots in between.
	if h.binaryDiffers {
		p.addStep(installBinary, nil, "install this binary as %s%s", binaryPath, h.versions)
	}
	for _, c := range changes {
		c.planUser(&p)
		c.planFiles(&p)
		c.planStart(&p)
	}
	planFolderDeletion(&p, h.folder)
	return p, nil
}

// planMissingFolder only finishes a deletion. The folder is renamed last, so all other steps are done.
func planMissingFolder(f *folderFacts) (p plan, err error) {
	switch {
	case f.hasLeftover:
		planShredding(&p, f)
	case f.wasInstalled:
		p.notes = []string{f.path + " was installed and deleted by an earlier run"}
	default:
		err = newRefusal("copy the folder to this host first. An earlier run deletes its folder once the service responds",
			"there is no folder %s", f.path)
	}
	return p, err
}

func planFolderDeletion(p *plan, f *folderFacts) {
	if f == nil {
		return
	}
	if f.keepBecause != "" {
		p.notes = append(p.notes, fmt.Sprintf("%s holds secrets, and is not deleted, because %s", f.path, f.keepBecause))
		return
	}

	if f.hasLeftover {
		planShredding(p, f)
	}
	p.addStep(renameFolder, nil, "rename %s to %s", f.path, f.leftoverPath())
	planShredding(p, f)
}

func planShredding(p *plan, f *folderFacts) {
	p.addStep(shredFolder, nil, "shred the files in %s, and delete it", f.leftoverPath())
}

func (f *folderFacts) leftoverPath() string { return f.path + ".onced-shred" }

// serviceChange is the difference between a service as it is, and as it should be.
type serviceChange struct {
	*serviceFacts
	options Options
	folder  *folderFacts // nil: the service keeps its settings

	files       map[string]string // to copy
	needsPermit bool
	needsUnit   bool
	starts      bool // it is enabled, and started unless it runs
	restarts    bool
	reloads     bool // in place of that restart
	canGoBack   bool
	differs     bool // something that the service uses is replaced
}

func newServiceChange(h hostFacts, s serviceFacts, o Options) serviceChange {
	c := serviceChange{serviceFacts: &s, options: o, folder: h.folderOf(s.name)}
	c.files = s.selectFilesToCopy(c.folder)
	c.needsUnit = s.unit != s.name.releasedUnit()

	// A stopped node with data may belong to a former cluster, even if the folder equals its settings.
	c.starts = c.folder != nil && !s.hasData

	c.needsPermit = o.AllowRouteChanges && s.settings != nil && s.settings.Permit != ""
	folderIsNotServed := c.folder != nil && s.settings != nil && s.settings.HasAcceptedFile && !s.settings.IsAccepted

	inputsDiffer := len(c.files) > 0 || c.needsUnit || c.needsPermit
	c.restarts = s.running && (inputsDiffer || s.runsOtherCode || s.restartOwed || s.refusesFile || folderIsNotServed)
	c.differs = inputsDiffer || h.binaryDiffers
	c.reloads = c.restarts && !h.binaryDiffers && c.isReloadEnough()
	c.canGoBack = s.name == Gateway && s.running && s.user != nil && (c.restarts && s.ready || s.hasFormerFiles)
	return c
}

// isReloadEnough reports whether only routes, tokens or secrets change. A restart refuses all connections while the
// gateway waits for its slowest request.
func (c serviceChange) isReloadEnough() bool {
	if c.settings == nil || !c.settings.DiffersOnlyInRoutes || c.needsUnit || c.needsPermit || c.runsOtherCode || c.restartOwed {
		return false
	}
	// After a failed restart, the process may have other settings than the accepted file.
	if c.unfinished || c.former != nil && !c.former.DiffersOnlyInRoutes && !c.refusesFile {
		return false
	}
	for name := range c.files {
		if name != c.name.settingsFileName() && !slices.Contains(c.settings.ReloadableFiles, name) {
			return false
		}
	}
	return true
}

// planStopCheck comes before all changes, and is a step so that its result is as fresh as it can be.
func (c serviceChange) planStopCheck(p *plan) {
	if c.restarts && c.hasData && !c.options.AllowDowntime {
		p.addStep(checkStop, c.serviceFacts, "check that the cluster can do without %s", c.settings.NodeID)
	}
}

// asksGatewayToCompare reports whether only the running gateway knows the routes that an edit of its file would replace.
func (c serviceChange) asksGatewayToCompare() bool {
	if !c.restarts || !c.editedSinceStart || c.options.AllowRouteChanges {
		return false
	}
	return !c.settings.HasAcceptedFile && !c.hasNeverServed()
}

// planReload comes before all changes too: without an accepted file, a restart would apply an edit that nothing has compared.
func (c serviceChange) planReload(p *plan) {
	if c.asksGatewayToCompare() {
		p.addStep(reloadGateway, c.serviceFacts, "reload %s, because its file has changed since its start", c.name)
	}
}

func (c serviceChange) planUnfinishedMark(p *plan) {
	// After a killed run, the installed files are those with which the gateway has not been ready yet.
	if c.canGoBack && (!c.hasFormerFiles || c.ready && !c.restartOwed && !c.refusesFile) {
		p.steps = append(p.steps, step{action: keepFormer, service: c.serviceFacts})
	}
	if c.restarts {
		p.steps = append(p.steps, step{action: markUnfinished, service: c.serviceFacts, content: c.invocationID})
	} else if c.differs {
		p.steps = append(p.steps, step{action: markUnfinished, service: c.serviceFacts})
	}
}

func (c serviceChange) planUser(p *plan) {
	switch uid := c.options.uidForNewUser(c.name); {
	case c.folder == nil:
	case c.user == nil && uid != 0:
		p.addStep(createUser, c.serviceFacts, "create the user %s with uid %d", c.name, uid)
	case c.user == nil:
		p.addStep(createUser, c.serviceFacts, "create the user %s", c.name)
	case !c.hasGroup:
		p.addStep(createGroup, c.serviceFacts, "create the group %s", c.name)
	}
}

func (c serviceChange) planFiles(p *plan) {
	if c.hasStaleState {
		p.addStep(removeState, c.serviceFacts, "delete %s, whose accepted file is from before a downgrade", gatewayStateDir)
	}
	if c.needsPermit {
		p.addStep(writePermit, c.serviceFacts, "let %s accept this file, once, by %s", c.name, permitDropInPath)
	}
	if c.needsUnit {
		p.addStep(installUnit, c.serviceFacts, "install the unit %s", c.name.unitPath())
	}
	if c.folder == nil {
		return
	}

	// The settings file comes last, because it names the others.
	names := slices.Sorted(maps.Keys(c.files))
	if i := slices.Index(names, c.name.settingsFileName()); i >= 0 {
		names = append(slices.Delete(names, i, i+1), c.name.settingsFileName())
	}
	for _, name := range names {
		p.steps = append(p.steps, step{
			action: copyFile, service: c.serviceFacts, name: name, content: c.files[name],
			description: fmt.Sprintf("copy %s to %s", name, c.name.settingsDir()),
		})
	}
	c.planInstallRecord(p)

	if c.user == nil || len(c.installed.owners) > 0 && !maps.Equal(c.installed.owners, map[int]bool{c.user.uid: true}) {
		p.addStep(ownSettings, c.serviceFacts, "give %s to the user %s", c.name.settingsDir(), c.name)
	}
	if c.backups.isMountPoint && (c.user == nil || c.backups.owner != c.user.uid) {
		p.addStep(ownBackupDisk, c.serviceFacts, "give the backup disk %s to the user %s", c.backups.dir, c.name)
	}
}

func (c serviceChange) planStart(p *plan) {
	if c.needsUnit || c.needsPermit || c.unfinished || c.restarts && !c.reloads || c.starts && !c.running {
		p.addStep(reloadSystemd, c.serviceFacts, "systemctl daemon-reload")
	}
	if c.starts && !c.enabled {
		p.addStep(enableService, c.serviceFacts, "systemctl enable %s", c.name)
	}

	first := len(p.steps)
	switch {
	case c.reloads:
		p.addStep(applyByReload, c.serviceFacts, "reload %s", c.name)
	case c.restarts:
		p.addStep(restartService, c.serviceFacts, "systemctl try-restart %s", c.name)
	case c.starts && !c.running:
		p.addStep(startService, c.serviceFacts, "systemctl start %s", c.name)
	case !c.running:
		p.notes = append(p.notes, c.describeStoppedService())
		return
	}

	if c.canGoBack || c.canBecomeReady() {
		p.addStep(awaitReady, c.serviceFacts, "wait until %s is ready (/readyz)", c.name)
	} else {
		p.addStep(awaitLive, c.serviceFacts, "wait until %s responds (/healthz)", c.name)
		if c.name == Gateway {
			p.steps = append(p.steps, step{action: warnIfNotReady, service: c.serviceFacts})
		}
	}
	for i := first; i < len(p.steps); i++ {
		p.steps[i].goesBack = c.canGoBack
	}
	if c.name == Node && c.starts {
		p.notes = append(p.notes, c.describeEmptyNode())
	}
}

// canBecomeReady reports whether the service was in use, and does not wait for other hosts or for onced bootstrap.
func (c serviceChange) canBecomeReady() bool {
	isFirstInstall := !c.running || c.name == Node && !c.hasData || c.folder != nil && !c.restarts && !c.ready
	return !isFirstInstall && (c.ready || !c.options.AllowDowntime)
}

func (c serviceChange) describeStoppedService() string {
	note := fmt.Sprintf("%s was not running, and stays stopped. ", c.name)
	if c.name == Node {
		return note + "Only if its data belongs to the current cluster, start it with: systemctl start onced"
	}
	return note + "Start it with: systemctl start " + string(c.name)
}

func (c serviceChange) describeEmptyNode() string {
	if !c.settings.Founds {
		return c.settings.NodeID + " runs, and joins its cluster. On your own machine, watch that with: onced node ls"
	}
	return strings.Join([]string{
		c.settings.NodeID + " runs, and waits. If the cluster is NEW, install all its nodes, and then run on your own machine: onced bootstrap",
		"If the cluster has lost its data, a bootstrap would let every key run again: see docs/repair/restore.md",
	}, "\n")
}
