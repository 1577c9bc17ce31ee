package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/serve"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/cmd/onced/internal/hostinstall"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/textfile"
)

// readServiceSettings makes the checks of onced config validate, with the flags and the variables of a unit.
func readServiceSettings(a *cli.App, r hostinstall.SettingsRequest) (*hostinstall.Settings, error) {
	service := &cli.App{Stdout: io.Discard, Stderr: a.Stderr, Environ: r.Environment}
	if r.Quiet {
		service.Stderr = io.Discard
	}
	read := readNodeSettings
	if r.Service == hostinstall.Gateway {
		read = readGatewaySettings
	}

	settings, err := read(service, r)
	if e := cli.AsExitError(err); e != nil {
		return nil, &hostinstall.Refusal{Message: e.Message, Hint: e.Hint}
	}
	return settings, err
}

func readNodeSettings(a *cli.App, r hostinstall.SettingsRequest) (*hostinstall.Settings, error) {
	cmd := serve.ServerCommand(a)
	if err := cmd.ParseFlags(r.Args); err != nil {
		return nil, fmt.Errorf("ExecStart: %w", err)
	}
	configFile := cmp.Or(cmd.Flag("config").Value.String(), a.Getenv("ONCED_CONFIG"))
	if err := checkAndLoadArchiveEnv(a, cmd, configFile); err != nil {
		return nil, err
	}
	values, _, err := settings.Load(cmd, server.Settings, configFile, a.Environ)
	if err != nil {
		return nil, err
	}
	c, err := server.ParseConfig(values)
	if err != nil {
		return nil, err
	}

	s := &hostinstall.Settings{
		ProbeAddress: values["http-addr"], NodeID: c.NodeID, DataDir: c.DataDir, BackupDir: values["backup-dir"],
		PeerAddress: c.PeerAdvertise, OtherMembers: map[string]string{}, Founds: values["join"] == "",
	}
	for _, m := range c.Members {
		if m.ID != c.NodeID {
			s.OtherMembers[m.ID] = m.Address
		}
	}

	describeNodePaths(s, configFile, values)

	if _, err := c.Certificates(nil); err != nil {
		return nil, err
	}
	keyring, err := c.Keyring()
	if keyring != nil {
		for _, id := range keyring.InFile() {
			s.KeyIDs = append(s.KeyIDs, id.String())
		}
	}
	return s, err
}

// checkAndLoadArchiveEnv is stricter than a start, which must not fail for a file that has worked so far.
func checkAndLoadArchiveEnv(a *cli.App, cmd *cobra.Command, configFile string) error {
	variables, err := settings.ReadArchiveEnv(settings.ArchiveEnvBeside(configFile))
	if errors.Is(err, fs.ErrPermission) { // the unit reads the file as root
		err = settings.RefuseRelativeArchive(a.Getenv(settings.ArchiveVariable))
	}
	if err := cmp.Or(err, settings.RefuseUnknownVariables(variables)); err != nil {
		return fmt.Errorf("%s: %w", settings.ArchiveEnvBeside(configFile), err)
	}
	return settings.LoadArchiveEnv(a, cmd, configFile)
}

// describeNodePaths adds the files that a node reads, and the places where it writes.
func describeNodePaths(s *hostinstall.Settings, configFile string, values map[string]string) {
	s.Files = []string{configFile, values["encryption-key-file"]}
	if s.TLSDir = values["tls-dir"]; s.TLSDir != "" {
		for _, name := range []string{"ca.crt", "node.crt", "node.key", "tls.crt", "tls.key"} {
			s.Files = append(s.Files, filepath.Join(s.TLSDir, name))
		}
	}

	s.StoragePaths = map[string]string{"data-dir": s.DataDir, "backup-dir": s.BackupDir, "witness-file": values["witness-file"]}
	if archive, err := target.Open(values["archive"]); err == nil {
		s.StoragePaths["archive"], _ = target.Directory(archive)
	}

	s.OverriddenDirs = map[string]string{}
	inFile, _, _ := settings.Load(&cobra.Command{}, server.Settings, configFile, nil)
	for _, setting := range settings.SetBySystemdUnit {
		dir := filepath.Clean(inFile[setting])
		if filepath.IsAbs(dir) && !strings.HasPrefix(dir+"/", filepath.Dir(configFile)+"/") && dir != filepath.Clean(values[setting]) {
			s.OverriddenDirs[setting] = dir
		}
	}
}

func readGatewaySettings(a *cli.App, r hostinstall.SettingsRequest) (*hostinstall.Settings, error) {
	cmd := serve.GatewayCommand(a)
	if err := cmd.ParseFlags(r.Args); err != nil {
		return nil, fmt.Errorf("ExecStart: %w", err)
	}
	source, _, err := serve.GatewayConfigSource(a, cmd, cmd.Flag("config").Value.String())
	if err != nil {
		return nil, err
	}
	source.AllowMissingFiles, source.RestorePaths = r.HasCredentials, r.RestorePaths

	c, err := gatewayserver.Load(source)
	if err == nil {
		_, err = c.Validate(serve.NewLogger(a.Stderr, slog.LevelWarn, false))
	}
	if err != nil {
		return nil, serve.GatewayExitError(err)
	}

	s := &hostinstall.Settings{ProbeAddress: c.AdminAddress(), ListenAddress: c.ListenAddress()}
	if token, err := textfile.Read(c.TokenFile()); err == nil {
		s.Token = strings.TrimSpace(string(token))
		if r.AskCluster { // without the file, only the service has the token
			if err := c.FindRefusalOfCredentials(context.Background()); err != nil {
				s.RefusalOfCredentials = err.Error()
			}
		}
	}
	compared, err := c.CompareForInstall(r.FormerFile)
	s.UnsafeChanges, s.Permit = compared.UnsafeChanges, compared.Permit
	s.HasStateDir, s.HasAcceptedFile, s.IsAccepted = compared.HasStateDir, compared.HasAcceptedFile, compared.IsAccepted
	s.AcceptedText, s.DiffersOnlyInRoutes = compared.AcceptedText, compared.DiffersOnlyInRoutes
	s.Files, s.ReloadableFiles = c.ListNamedFiles()
	if r.HasRouteLog {
		s.LostRoutes = c.ListRoutesLostSinceLog(r.FormerFile, r.RouteLog)
	}
	return s, serve.GatewayExitError(err)
}
