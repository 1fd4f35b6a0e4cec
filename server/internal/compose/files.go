package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// Options configures [LoadFiles]. Paths are relative to the working directory.
type Options struct {
	// Files are merged in order; "-" reads Stdin. Default: COMPOSE_FILE, or the
	// nearest compose.yaml and its override file.
	Files []string
	// EnvFiles supply variables. Default: COMPOSE_ENV_FILES, or .env.
	EnvFiles []string
	// Profiles to enable. Default: COMPOSE_PROFILES.
	Profiles []string
	// Environ holds NAME=VALUE pairs, which override EnvFiles.
	Environ []string
	// Name is the app name. Default: derived from the project name.
	Name string
	// ProjectDir is the base of relative paths in the files. Default: the
	// directory of the first file.
	ProjectDir string
	Stdin      io.Reader
	// AllowMissing reports missing local files as warnings. The result is then
	// incomplete and must not be deployed.
	AllowMissing bool
}

// LoadFiles loads a project from local files, as Docker Compose does. If the
// project cannot be deployed, it returns an api.Invalid error that lists the
// problems.
func LoadFiles(ctx context.Context, opts Options) (*Project, error) {
	return captureComposeDiagnostics(ctx, func(r *report) (*Project, error) {
		if err := checkAppName(opts.Name); err != nil {
			return nil, err
		}
		details, err := readFiles(opts)
		if err != nil {
			return nil, err
		}
		env := details.Environment
		name := cmp.Or(opts.Name, env[consts.ComposeProjectName])
		model, err := loadModel(ctx, details, func(o *loader.Options) {
			project := loader.NormalizeProjectName(cmp.Or(name, filepath.Base(details.WorkingDir)))
			o.SetProjectName(project, name != "")
			o.ResourceLoaders = []loader.ResourceLoader{rejectRemoteLoader{}}
		})
		if err != nil {
			return nil, err
		}
		c := converter{report: r, env: env, dir: details.WorkingDir, allowMissing: opts.AllowMissing}
		p := c.convert(model, opts.Profiles)
		for _, name := range opts.envFiles() {
			if file, err := filepath.Abs(name); err == nil && p != nil {
				p.PrivateFiles = append(p.PrivateFiles, file)
			}
		}
		return p, nil
	})
}

// envFiles returns the files that supply variables in place of .env.
func (opts Options) envFiles() []string {
	if len(opts.EnvFiles) > 0 {
		return opts.EnvFiles
	}
	return splitList(types.NewMapping(opts.Environ)["COMPOSE_ENV_FILES"])
}

// readFiles finds and reads the Compose files and their variables.
func readFiles(opts Options) (details types.ConfigDetails, err error) {
	envFiles := opts.envFiles()
	// Variables are read twice: .env can set COMPOSE_FILE, which in turn selects
	// a project directory with its own .env.
	found, err := cli.NewProjectOptions(opts.Files,
		cli.WithWorkingDirectory(opts.ProjectDir), cli.WithEnv(opts.Environ),
		cli.WithEnvFiles(envFiles...), cli.WithDotEnv,
		cli.WithConfigFileEnv, cli.WithDefaultConfigPath,
		cli.WithEnvFiles(envFiles...), cli.WithDotEnv)
	if err != nil {
		return details, err
	}
	if details.WorkingDir, err = found.GetWorkingDir(); err != nil {
		return details, err
	}
	if len(found.ConfigPaths) == 0 {
		return details, fmt.Errorf("no compose.yaml in %s or its parents; specify a file with -f, "+
			"or run `beckon deploy --build .` to build without one",
			details.WorkingDir)
	}
	details.Environment = found.Environment
	for _, name := range found.ConfigPaths {
		file := types.ConfigFile{Filename: name}
		switch {
		case name != "-":
			file.Content, err = os.ReadFile(name)
		case opts.Stdin != nil:
			file.Content, err = io.ReadAll(opts.Stdin)
		default:
			err = errors.New("standard input is not available")
		}
		if err != nil {
			return details, fmt.Errorf("read Compose file: %w", err)
		}
		details.ConfigFiles = append(details.ConfigFiles, file)
	}
	return details, nil
}

// splitList splits a comma-separated list and omits empty items.
func splitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// rejectRemoteLoader rejects Git and OCI references in include and extends, which
// compose-go would otherwise mistake for local paths.
type rejectRemoteLoader struct{}

func (rejectRemoteLoader) Accept(path string) bool {
	return strings.Contains(path, "://") || strings.HasPrefix(path, "git@")
}

func (rejectRemoteLoader) Load(_ context.Context, path string) (string, error) {
	return "", fmt.Errorf("remote Compose file %s is not supported; download it first", path)
}

func (rejectRemoteLoader) Dir(string) string { return "" }
