package hostinstall

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/onced/onced/cmd/onced/internal/systemdunit"
	"github.com/onced/onced/internal/pki"
)

const (
	// draftDir has the settings directory as it would be after the installation.
	draftDir = runDir + "/draft"
	// formerGatewayFile is the draft's copy of the file that is replaced.
	formerGatewayFile = ".former-gateway.toml"
)

// gatherSettings validates the settings as the new unit would start the service: with its drop-ins, as its
// user, and with the folder copied over the installed files. The shell's variables play no part.
func (g factGatherer) gatherSettings(ctx context.Context, s *serviceFacts, folder *folderFacts) error {
	if folder == nil && !s.installed.has(s.name.settingsFileName()) {
		return nil
	}
	if folder == nil {
		s.settings, s.settingsErr = g.readSettingsIn(ctx, s.name.settingsDir(), s, SettingsRequest{})
		s.settingsErr = explainInvalidSettings(s.settingsErr, "the installed settings of "+string(s.name), s.name.settingsDir())
		return nil
	}

	defer os.RemoveAll(draftDir)
	if s.installed.has(s.name.settingsFileName()) {
		if err := writeDraft(*s, nil); err != nil {
			return err
		}
		if former, err := g.readSettingsIn(ctx, draftDir, s, SettingsRequest{Quiet: true}); err == nil {
			s.formerKeyIDs = former.KeyIDs
			if s.name == Gateway && s.running {
				s.former = former
			}
		}
	}

	files, formerFile := s.selectFilesToCopy(folder), ""
	name := Gateway.settingsFileName()
	if _, replaced := files[name]; replaced && s.installed.has(name) {
		files[formerGatewayFile], formerFile = s.installed.files[name], draftDir+"/"+formerGatewayFile
	}
	if err := writeDraft(*s, files); err != nil {
		return err
	}

	s.settings, s.settingsErr = g.readSettingsIn(ctx, draftDir, s, SettingsRequest{FormerFile: formerFile, AskCluster: s.running && len(files) > 0})
	s.settingsErr = explainInvalidSettings(s.settingsErr, "the settings in "+folder.path, folder.path)
	return nil
}

// explainInvalidSettings returns a refusal that names the operator's files in place of the draft's, or nil.
func explainInvalidSettings(err error, subject, dir string) error {
	if err == nil {
		return nil
	}
	r, ok := errors.AsType[*Refusal](err)
	if !ok {
		r = &Refusal{Message: err.Error()}
	}
	return newRefusal(strings.ReplaceAll(r.Hint, draftDir, dir), "this binary cannot use %s: %s", subject, strings.ReplaceAll(r.Message, draftDir, dir))
}

// writeDraft fills draftDir with the installed files, and the given ones over them.
func writeDraft(s serviceFacts, files map[string]string) error {
	all := maps.Clone(s.installed.files)
	maps.Copy(all, files)
	if err := errors.Join(os.RemoveAll(draftDir), os.Mkdir(draftDir, 0o700)); err != nil {
		return err
	}

	// Where an entry is in another's way, checkLinks refuses the folder. So those errors are dropped.
	for name, text := range all {
		if filepath.Ext(name) == ".toml" {
			text = redirectPaths(decodeText(text), s.name, draftDir)
		}
		file := filepath.Join(draftDir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600))
		if err != nil && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, syscall.EISDIR) {
			return err
		}
	}
	if s.user != nil {
		if err := changeOwnerOfTree(draftDir, s.user); err != nil {
			return err
		}
	}

	// The links come last, so that nothing is written through them. Only the service's user follows them.
	for name := range s.installed.others {
		link := filepath.Join(draftDir, name)
		if s.user != nil && os.MkdirAll(filepath.Dir(link), 0o755) == nil {
			_ = os.Symlink(filepath.Join(s.name.settingsDir(), name), link)
		}
	}
	return nil
}

// redirectPaths makes the absolute paths into the settings directory of a service lead into dir.
func redirectPaths(text string, s Service, dir string) string {
	return regexp.MustCompile(`(^|["'=,])`+s.settingsDir()+`($|["'/])`).ReplaceAllString(text, "${1}"+dir+"${2}")
}

// readSettingsIn reads the settings of a service, with dir in the place of its settings directory.
func (g factGatherer) readSettingsIn(ctx context.Context, dir string, s *serviceFacts, request SettingsRequest) (*Settings, error) {
	redirect := func(text string) string { return redirectPaths(text, s.name, dir) }
	start, err := systemdunit.ResolveStart(s.name.unitName(), s.name.releasedUnit(), redirect)
	if err != nil {
		return nil, err
	}
	at := slices.Index(start.Command, binaryPath)
	if at < 0 || at+1 == len(start.Command) {
		return nil, fmt.Errorf("a drop-in replaces ExecStart with a command that does not run %s", binaryPath)
	}

	request.Service, request.HasCredentials = s.name, start.HasCredentials
	if s.routeLog != nil {
		request.HasRouteLog, request.RouteLog = true, *s.routeLog
	}
	for _, arg := range start.Command[at+2:] {
		request.Args = append(request.Args, redirect(arg))
	}
	for name, value := range start.Variables {
		request.Environment = append(request.Environment, name+"="+redirect(value))
	}
	if s.name == Node && strings.HasPrefix(start.Variables["ONCED_ENCRYPTION_KEY_FILE"], "/run/credentials/") {
		request.Args = append(request.Args, "--encryption-key-file=") // only the service gets sealed keys
	}
	if s.hasStaleState {
		request.Args = append(request.Args, "--state-dir=")
	}

	child := childRequest{SettingsRequest: request, Dir: "/"}
	if s.name == Gateway {
		child.Dir = dir
	}
	// If a drop-in adds a user or a group, the service may read more than its usual user.
	if s.user != nil && !slices.ContainsFunc(start.UserAndGroups, func(name string) bool { return name != string(s.name) }) {
		child.UID, child.GID, child.Groups = s.user.uid, s.user.gid, s.user.groups
	}
	settings, err := readSettingsInChild(ctx, child, g.warnings)
	if err != nil {
		return nil, err
	}

	if settings.TLSDir != "" {
		source, err := pki.OpenNode(settings.TLSDir, nil, nil)
		if err != nil {
			return nil, err
		}
		settings.certificates = source.Get()
	}
	s.hasPrivateTmp = start.HasPrivateTmp
	settings.Files = append(settings.Files, start.NamedFiles...)
	settings.restorePaths(request)
	return settings, nil
}

// restorePaths leaves no path of the draft in s.
func (s *Settings) restorePaths(r SettingsRequest) {
	s.DataDir, s.BackupDir = r.RestorePaths(s.DataDir), r.RestorePaths(s.BackupDir)
	for name, path := range s.StoragePaths {
		s.StoragePaths[name] = r.RestorePaths(path)
	}
	for _, changes := range [][]string{s.UnsafeChanges, s.LostRoutes} {
		for i, change := range changes {
			changes[i] = r.RestorePaths(change)
		}
	}

	selectInstalled := func(files []string) (names []string) {
		for _, file := range files {
			if name, is := strings.CutPrefix(r.RestorePaths(filepath.Clean(file)), r.Service.settingsDir()+"/"); is {
				names = append(names, name)
			}
		}
		return names
	}
	s.Files, s.ReloadableFiles = selectInstalled(s.Files), selectInstalled(s.ReloadableFiles)
}
