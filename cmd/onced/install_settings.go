package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/cmd/onced/internal/hostinstall"
	"github.com/onced/onced/cmd/onced/internal/server"
)

// readServiceSettings makes the checks of onced config validate, with the flags and the variables of a unit.
func (a *app) readServiceSettings(r hostinstall.SettingsRequest) (*hostinstall.Settings, error) {
	service := &app{stdout: io.Discard, stderr: a.stderr, environ: r.Environment}
	if r.Quiet {
		service.stderr = io.Discard
	}
	read := service.readNodeSettings
	if r.Service == hostinstall.Gateway {
		read = service.readGatewaySettings
	}

	settings, err := read(r)
	if e := asExitError(err); e != nil {
		return nil, &hostinstall.Refusal{Message: e.msg, Hint: e.hint}
	}
	return settings, err
}

func (a *app) readNodeSettings(r hostinstall.SettingsRequest) (*hostinstall.Settings, error) {
	cmd := a.serverCommand()
	if err := cmd.ParseFlags(r.Args); err != nil {
		return nil, fmt.Errorf("ExecStart: %w", err)
	}
	values, _, err := loadSettings(cmd, serverSettings, cmp.Or(cmd.Flag("config").Value.String(), a.getenv("ONCED_CONFIG")), a.environ)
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

	certificates, err := c.Certificates(nil)
	if err != nil {
		return nil, err
	}
	if certificates != nil {
		s.Certificates = certificates.Get()
	}

	keyring, err := c.Keyring()
	if keyring != nil {
		for _, id := range keyring.InFile() {
			s.KeyIDs = append(s.KeyIDs, id.String())
		}
	}
	return s, err
}

func (a *app) readGatewaySettings(r hostinstall.SettingsRequest) (*hostinstall.Settings, error) {
	cmd := a.gatewayCommand()
	if err := cmd.ParseFlags(r.Args); err != nil {
		return nil, fmt.Errorf("ExecStart: %w", err)
	}
	source, _, err := a.gatewayConfigSource(cmd, cmd.Flag("config").Value.String())
	if err != nil {
		return nil, err
	}
	source.AllowMissingFiles, source.RestorePaths = r.HasCredentials, r.RestorePaths

	c, err := gatewayserver.Load(source)
	if err == nil {
		_, err = c.Validate(newLogger(a.stderr, slog.LevelWarn, false))
	}
	if err != nil {
		return nil, gatewayExitError(err)
	}

	s := &hostinstall.Settings{ProbeAddress: c.AdminAddress(), ListenAddress: c.ListenAddress()}
	if token, err := os.ReadFile(c.TokenFile()); err == nil {
		s.Token = strings.Trim(string(token), "\ufeff \t\r\n")
		if r.AskCluster { // without the file, only the service has the token
			s.CredentialsErr = c.FindRefusalOfCredentials(context.Background())
		}
	}
	compared, err := c.CompareForInstall(r.FormerFile)
	s.UnsafeChanges, s.Permit = compared.UnsafeChanges, compared.Permit
	s.HasStateDir, s.HasAcceptedFile, s.IsAccepted = compared.HasStateDir, compared.HasAcceptedFile, compared.IsAccepted
	if r.RouteLog != nil {
		s.LostRoutes = c.ListRoutesLostSinceLog(r.FormerFile, *r.RouteLog)
	}
	return s, gatewayExitError(err)
}
