// Package settings reads the settings of a node or a gateway from flags, environment variables and a TOML
// file. For a node it also follows the installed systemd unit and archive.env, so that a command in a
// shell sees what the service sees. server.Settings is the table of a node's settings.
//
// LoadArchiveEnv changes the environment of the App and of the process. There are no goroutines or locks.
package settings

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/knadh/koanf/parsers/toml/v2"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/providers/posflag"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/textfile"
)

const envPrefix = "ONCED_"

// clientEnvVariables are the ONCED_ variables that are not settings of server.
var clientEnvVariables = []string{
	"ONCED_ENDPOINTS", "ONCED_CONFIG", "ONCED_TOKEN", "ONCED_TOKEN_FILE", "ONCED_CA_FILE", "ONCED_CLIENT_CERT",
	"ONCED_EFFECT_ID", "ONCED_LINEAGE",
}

// EnvVariableName returns the environment variable of a setting.
func EnvVariableName(name string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// AddFlags adds a flag for each setting, in their order.
func AddFlags(cmd *cobra.Command, settings []server.Setting) {
	cmd.Flags().SortFlags = false
	for _, s := range settings {
		if s.IsBool {
			cmd.Flags().Bool(s.Name, s.Default == "true", s.Usage)
			continue
		}
		cmd.Flags().String(s.Name, s.Default, s.Usage)
		cmd.Flag(s.Name).Hidden = s.ForTests
	}
}

func AddConfigFlag(cmd *cobra.Command, configFile *string) {
	cmd.Flags().StringVar(configFile, "config", "", "TOML file with these settings; an archive.env beside it is read too; also ONCED_CONFIG")
}

// settingsFile is the name of a file of settings, as a koanf.Provider.
type settingsFile string

func (f settingsFile) ReadBytes() ([]byte, error) { return textfile.Read(string(f)) }

func (settingsFile) Read() (map[string]any, error) { return nil, errors.ErrUnsupported }

// listSettings may be arrays in the file.
var listSettings = []string{"cluster", "learners"}

// removedEnvVariable matches a variable that was a setting. Other unknown variables only get a warning.
var removedEnvVariable = regexp.MustCompile(`^ONCED_LOG_STORE=.`)

// Load combines flags, environment and file. It returns a warning for each
// ONCED_ variable that is unknown. These are not errors, because orchestrators set such
// variables.
func Load(
	cmd *cobra.Command, settings []server.Setting, configFile string, environ []string,
) (values map[string]string, warnings []string, err error) {
	known := map[string]bool{}
	names := make([]string, 0, len(settings))
	for _, s := range settings {
		known[s.Name] = true
		if !s.ForTests {
			names = append(names, s.Name)
		}
	}

	if slices.ContainsFunc(environ, removedEnvVariable.MatchString) {
		return nil, nil, cli.StartRefusedErrorf("ONCED_LOG_STORE is no longer a setting: remove it, which changes nothing")
	}
	if warning := cmd.Annotations[cli.RepeatedFlagsWarning]; warning != "" {
		warnings = append(warnings, warning)
	}

	k := koanf.New(".")
	if configFile != "" {
		if err := k.Load(settingsFile(configFile), toml.Parser()); err != nil {
			var malformed interface{ Position() (line, column int) }
			if errors.As(err, &malformed) {
				line, _ := malformed.Position()
				text, _ := textfile.Read(configFile)
				err = fmt.Errorf("%w (line %d)%s", err, line, textfile.LookalikeHint(text, line))
			}
			return nil, nil, cli.StartRefusedErrorf("--config %s: %v", configFile, err)
		}

		for _, key := range k.Keys() {
			if known[key] {
				continue
			}
			msg := fmt.Sprintf("--config %s: unknown key %s", configFile, strconv.Quote(key))
			if near := cli.SuggestSpelling(key, names); near != "" {
				return nil, nil, cli.NewExitError(cli.ExitRefused, msg, "did you mean: "+near)
			}
			return nil, nil, cli.NewExitError(cli.ExitRefused, msg, "the keys are the flags of: onced server --help")
		}

		for _, s := range settings {
			if _, isList := k.Get(s.Name).([]any); isList && !slices.Contains(listSettings, s.Name) {
				return nil, nil, cli.NewExitError(
					cli.ExitRefused, fmt.Sprintf("--config %s: %s takes one value, and not a list", configFile, s.Name),
					fmt.Sprintf("if a node has run with this file, it has used %s = %q", s.Name, k.String(s.Name)),
				)
			}
			if path := k.String(s.Name); s.IsPathValue(path) && !filepath.IsAbs(path) {
				if err := k.Set(s.Name, filepath.Join(filepath.Dir(configFile), path)); err != nil {
					return nil, nil, cli.StartRefusedErrorf("--config %s: %s: %v", configFile, s.Name, err)
				}
			}
		}

		for _, name := range listSettings {
			list, ok := k.Get(name).([]any)
			if !ok {
				continue
			}
			parts := make([]string, len(list))
			for i, m := range list {
				parts[i] = fmt.Sprint(m)
			}
			if err := k.Set(name, strings.Join(parts, ",")); err != nil {
				return nil, nil, cli.StartRefusedErrorf("--config %s: %s: %v", configFile, name, err)
			}
		}
	}

	if err := k.Load(env.Provider(".", env.Opt{
		Prefix:      envPrefix,
		EnvironFunc: func() []string { return environ },
		TransformFunc: func(name, value string) (string, any) {
			key := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, envPrefix), "_", "-"))
			switch {
			case known[key] && name == EnvVariableName(key):
				if value == "" { // the same as unset, as in most shells and orchestrators
					return "", nil
				}
				return key, value
			case slices.Contains(clientEnvVariables, name):
				return "", nil
			}
			warning := "unknown environment variable " + name + " is ignored"
			if near := cli.SuggestSpelling(key, names); near != "" {
				warning += "; did you mean " + EnvVariableName(near) + "?"
			}
			warnings = append(warnings, warning)
			return "", nil
		},
	}), nil); err != nil {
		return nil, nil, cli.StartRefusedErrorf("environment: %v", err)
	}
	sort.Strings(warnings)

	if err := k.Load(posflag.Provider(cmd.Flags(), ".", k), nil); err != nil {
		return nil, nil, cli.StartRefusedErrorf("flags: %v", err)
	}

	values = map[string]string{}
	for name := range known {
		values[name] = strings.TrimSpace(k.String(name))
	}
	return values, warnings, nil
}
