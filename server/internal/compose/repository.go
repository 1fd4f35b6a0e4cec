package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

// Limits on a Compose project in a git repository, in addition to the limits on a single
// Compose file.
const (
	maxRepositoryFileBytes = 1 << 20
	maxReferences          = 200 // uses of include and extends
)

// LoadRepository loads the project that src describes from an untrusted checkout
// at root, an absolute path without symbolic links. The project can refer to any
// file in the checkout, but not to other files or the process environment. name is
// the app name. Errors are as for [LoadFiles].
func LoadRepository(ctx context.Context, name, root string, src api.ComposeSource) (*Project, error) {
	dir, err := os.OpenRoot(root)
	if err != nil {
		return nil, fmt.Errorf("open checkout: %w", err)
	}
	defer dir.Close()
	repo := &repository{root: dir, app: name}
	return captureComposeDiagnostics(ctx, func(r *report) (*Project, error) {
		dotenv.RegisterFormat(boundedEnvFormat, repo.parseEnv)
		project, err := repo.load(ctx, r, src)
		// Messages name files by their path in the repository.
		relative := strings.NewReplacer(root+"/", "", root, ".").Replace
		for _, messages := range [][]string{r.problems, r.warnings} {
			for i := range messages {
				messages[i] = relative(messages[i])
			}
		}
		if err != nil {
			return nil, errors.New(relative(err.Error()))
		}
		return project, nil
	})
}

// repository loads a Compose project from a git checkout. It prevents access to files
// outside the checkout and limits the resources that loading uses.
//
// compose-go reads included and extended files by itself, so every file that it
// will reach is found and checked before the project is loaded.
type repository struct {
	root *os.Root
	app  string

	yaml       yamlSize     // of all Compose files
	expansion  interpolator // tracks the cost of checking Compose files and parsing env files
	references int
}

func (r *repository) load(ctx context.Context, report *report, src api.ComposeSource) (*Project, error) {
	details, err := r.findFiles(src)
	if err != nil {
		return nil, err
	}
	scope := includeScope{dir: details.WorkingDir, env: details.Environment, extended: map[string]bool{}}
	for _, file := range details.ConfigFiles {
		if err := r.checkFile(ctx, scope, file.Filename); err != nil {
			return nil, err
		}
	}
	model, err := loadModel(ctx, details, func(o *loader.Options) {
		o.SetProjectName(r.app, true)
		o.Interpolate.Substitute = new(interpolator).substitute
	})
	if err != nil {
		return nil, err
	}
	c := converter{report: report, env: details.Environment, dir: details.WorkingDir, repository: r}
	return c.convert(model, src.Profiles), nil
}

// resolve returns the absolute path of name, which is relative to dir. It fails if
// the path or a symbolic link in it leads out of the checkout.
func (r *repository) resolve(dir, name string) (string, error) {
	path := filepath.Join(dir, name)
	rel, err := filepath.Rel(r.root.Name(), path)
	if err == nil {
		_, err = r.root.Stat(rel)
	}
	isRelative := !filepath.IsAbs(name) && !strings.HasPrefix(name, "~") && !rejectRemoteLoader{}.Accept(name)
	if !isRelative || !filepath.IsLocal(rel) || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%.200q is not a relative path inside the repository", name)
	}
	return path, nil
}

// resolveComposeFile is like resolve for a file that is included or extended.
// compose-go derives the file's directory from name without cleaning it, so for a
// name such as a.yaml/ it would follow different references from the ones checked here.
func (r *repository) resolveComposeFile(dir, name string) (string, error) {
	path, err := r.resolve(dir, name)
	if _, base := filepath.Split(name); err == nil && base != filepath.Base(path) {
		return "", fmt.Errorf("%.200q does not end with a file name", name)
	}
	return path, err
}

// readLimited reads all of a Compose file or env file.
func readLimited(file io.Reader, name string) (string, error) {
	content, err := io.ReadAll(io.LimitReader(file, maxRepositoryFileBytes+1))
	if len(content) > maxRepositoryFileBytes {
		return "", fmt.Errorf("%s is larger than %d MiB", name, maxRepositoryFileBytes>>20)
	}
	return string(content), err
}

// findFiles selects the Compose files and reads the variables, as Docker Compose
// does in the directory src.Dir, but without searching its parents.
func (r *repository) findFiles(src api.ComposeSource) (details types.ConfigDetails, err error) {
	dir, err := r.resolve(r.root.Name(), src.Dir)
	if err != nil {
		return details, err
	}
	env := types.Mapping{consts.ComposeProjectName: r.app}.Merge(src.Variables)
	names := src.Files
	if len(names) == 0 {
		if env, err = r.readEnv(env, dir, nil); err != nil {
			return details, err
		}
		if names = defaultFiles(dir, env); len(names) == 0 {
			return details, fmt.Errorf("no compose.yaml in %s of the repository; name the file with -f, "+
				"or use `beckon deploy --build %s` to build and run a single service",
				cmp.Or(src.Dir, "the root"), src.GitSource)
		}
	}
	for _, name := range names {
		path, err := r.resolve(dir, name)
		if err != nil {
			return details, err
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: path})
	}
	details.WorkingDir = filepath.Dir(details.ConfigFiles[0].Filename)
	details.Environment, err = r.readEnv(env, details.WorkingDir, nil)
	return details, err
}

// defaultFiles returns the files in COMPOSE_FILE, or else the first default file in
// dir and its override file.
func defaultFiles(dir string, env types.Mapping) (names []string) {
	if list := env[consts.ComposeFilePath]; list != "" {
		return strings.SplitN(list, cmp.Or(env[consts.ComposePathSeparator], ":"), maxReferences)
	}
	for _, candidates := range [][]string{cli.DefaultFileNames, cli.DefaultOverrideFileNames} {
		for _, name := range candidates {
			if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
				names = append(names, name)
				break
			}
		}
		if len(names) == 0 {
			break
		}
	}
	return names
}

// includeScope is the top-level project or an included one.
type includeScope struct {
	dir      string // project directory
	env      types.Mapping
	included bool
	extended map[string]bool // files already checked as the target of extends
}

// checkFile checks a Compose file of a project and all files that it refers to.
func (r *repository) checkFile(ctx context.Context, scope includeScope, path string) error {
	model, err := r.parse(ctx, scope, path)
	if err != nil {
		return err
	}
	if err := r.checkExtends(ctx, scope, scope.dir, model); err != nil {
		return err
	}
	list, _ := model["include"].([]any)
	for _, item := range list {
		include, err := decodeInclude(item)
		if err := errors.Join(r.countReference(), err); err != nil {
			return fmt.Errorf("%s: include: %w", path, err)
		}
		if err := r.checkInclude(ctx, scope, include); err != nil {
			return err
		}
	}
	return nil
}

// decodeInclude decodes an item of include. It rejects unknown keys, because
// compose-go ignores case and would choose at random between Path and PATH.
func decodeInclude(item any) (include types.IncludeConfig, err error) {
	if name, ok := item.(string); ok {
		item = map[string]any{"path": name}
	}
	for key := range asMap(item) {
		if key != "path" && key != "project_directory" && key != "env_file" && !strings.HasPrefix(key, "x-") {
			return include, fmt.Errorf("unknown key %.50q; use path, project_directory or env_file", key)
		}
	}
	err = loader.Transform(item, &include)
	return include, err
}

func (r *repository) countReference() error {
	if r.references++; r.references > maxReferences {
		return fmt.Errorf("include and extends are used more than %d times, or form a cycle", maxReferences)
	}
	return nil
}

// parse returns the model of a single file, in which include and extends remain.
func (r *repository) parse(ctx context.Context, scope includeScope, path string) (map[string]any, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := readLimited(file, path)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(ctx.Err(), r.yaml.addDocument(content)); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	details := types.ConfigDetails{
		ConfigFiles: []types.ConfigFile{{Filename: path, Content: []byte(content)}}, Environment: scope.env,
	}
	return loadModel(ctx, details, func(o *loader.Options) {
		o.SetProjectName(r.app, true)
		o.SkipInclude, o.SkipExtends = true, true
		o.Interpolate.Substitute = r.expansion.substitute
	})
}

// checkExtends checks the files that the services of a model extend. Their paths
// are relative to dir.
func (r *repository) checkExtends(ctx context.Context, scope includeScope, dir string, model map[string]any) error {
	for _, section := range []string{"services", "jobs"} {
		for name, service := range asMap(model[section]) {
			if service == nil { // compose-go would resolve its extends later, in a different scope
				return fmt.Errorf("%s.%s: must be a mapping", section, name)
			}
			extends := asMap(service)["extends"]
			if extends == nil {
				continue
			}
			err := r.countReference()
			if file, ok := asMap(extends)["file"].(string); ok && err == nil {
				err = r.checkExtendedFile(ctx, scope, dir, file)
			}
			if err != nil {
				return fmt.Errorf("%s.%s.extends: %w", section, name, err)
			}
		}
	}
	return nil
}

func (r *repository) checkExtendedFile(ctx context.Context, scope includeScope, dir, name string) error {
	path, err := r.resolveComposeFile(dir, name)
	if err != nil || scope.extended[path] {
		return err
	}
	scope.extended[path] = true
	model, err := r.parse(ctx, scope, path)
	if err != nil {
		return err
	}
	return r.checkExtends(ctx, scope, filepath.Dir(path), model)
}

func (r *repository) checkInclude(ctx context.Context, parent includeScope, include types.IncludeConfig) (err error) {
	if len(include.Path) == 0 {
		return errors.New("include: path is required")
	}
	// compose-go would resolve these against the working directory of the process.
	if parent.included && (include.ProjectDirectory != "" || len(include.EnvFile) > 0) {
		return errors.New("include: an included file cannot use project_directory or env_file; " +
			"move this include to the top-level file")
	}
	paths := make([]string, len(include.Path))
	for i, name := range include.Path {
		if paths[i], err = r.resolveComposeFile(parent.dir, name); err != nil {
			return fmt.Errorf("include: %w", err)
		}
	}
	scope := includeScope{included: true, extended: map[string]bool{}}
	scope.dir, err = r.resolve(parent.dir, cmp.Or(include.ProjectDirectory, filepath.Dir(include.Path[0])))
	if err != nil {
		return fmt.Errorf("include: %w", err)
	}
	envDir := scope.dir
	if len(include.EnvFile) > 0 {
		envDir = parent.dir
	}
	if scope.env, err = r.readEnv(parent.env, envDir, include.EnvFile); err != nil {
		return fmt.Errorf("include: %w", err)
	}
	for _, path := range paths {
		if err := r.checkFile(ctx, scope, path); err != nil {
			return err
		}
	}
	return nil
}
