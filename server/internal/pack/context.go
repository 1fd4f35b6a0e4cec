package pack

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

const dockerIgnoreFile = ".dockerignore"

// Limits on a build context before compression.
const (
	maxContextBytes   = 4 << 30
	maxContextEntries = 500_000
)

// ContextOptions configures [Context].
type ContextOptions struct {
	// Settings select the strategy and the Dockerfile.
	Settings api.BuildSettings
	// ExternalDockerfile is the local path of a Dockerfile outside the build context.
	// Settings already holds the Dockerfile's content, so the path is used only to find
	// DOCKERFILE.dockerignore.
	ExternalDockerfile string
	// PrivateFiles are the local paths of files that hold secrets. They are treated
	// like .env files.
	PrivateFiles []string
}

// Context archives dir as a build context. The caller must call
// [Archive.Remove]. Errors that the user can fix wrap [ErrInvalid].
//
// As in Docker, DOCKERFILE.dockerignore or else .dockerignore excludes files, but
// not the Dockerfile or the ignore file itself. Anything named .git is always
// excluded. Without a Dockerfile, node_modules, .env files and
// [ContextOptions.PrivateFiles] are excluded too.
//
// The same files always produce the same bytes. Permission bits are preserved.
// Symbolic links are stored as they are, wherever they point.
func Context(ctx context.Context, dir string, opts ContextOptions) (*Archive, error) {
	root, err := filepath.EvalSymlinks(dir)
	if info, statErr := os.Stat(root); err != nil || statErr != nil || !info.IsDir() {
		return nil, fmt.Errorf("%w: build context %q is not a directory", ErrInvalid, dir)
	}
	rules, err := readContextRules(root, opts)
	if err != nil {
		return nil, err
	}
	archive, err := create(dir, func(w *walker) error {
		w.keepModes = true
		c := &contextWalker{walker: w, contextRules: rules, private: resolveLinks(opts.PrivateFiles)}
		if err := walk(ctx, root, c.visit); err != nil || w.fileCount > 0 || rules.usesDockerfile {
			return err
		}
		return fmt.Errorf("%w: no files found, or all are excluded by %s", ErrInvalid, dockerIgnoreFile)
	})
	if err == nil && archive.Size > api.MaxFileBytes {
		archive.Remove()
		return nil, contextTooLarge(fmt.Sprintf("%d MiB after compression", api.MaxFileBytes>>20))
	}
	return archive, err
}

func contextTooLarge(limit string) error {
	return fmt.Errorf("%w: the build context exceeds %s; exclude files with %s", ErrInvalid, limit, dockerIgnoreFile)
}

// contextRules select the files of a build context.
type contextRules struct {
	ignore         filter
	required       []string // paths that no pattern excludes
	usesDockerfile bool
}

// readContextRules finds the Dockerfile and the ignore file of the context root.
func readContextRules(root string, opts ContextOptions) (rules contextRules, err error) {
	strategy := opts.Settings.ExplicitStrategy()
	rules.usesDockerfile = strategy == api.StrategyDockerfile
	dockerfile := opts.ExternalDockerfile
	if opts.Settings.DockerfileInline == "" && (strategy == "" || rules.usesDockerfile) {
		name, found := findDockerfile(root, opts.Settings.Dockerfile)
		switch {
		case found:
			rules.usesDockerfile, dockerfile = true, filepath.Join(root, name)
			rules.required = append(pathAndLinkTarget(root, name), name+dockerIgnoreFile)
		case rules.usesDockerfile:
			return rules, fmt.Errorf("%w: the build context has no file %s; correct the path of the Dockerfile",
				ErrInvalid, name)
		}
	}
	ignoreDir, ignoreName := root, dockerIgnoreFile
	if dockerfile != "" && isFile(dockerfile+dockerIgnoreFile) {
		ignoreDir, ignoreName = filepath.Split(dockerfile + dockerIgnoreFile)
	}
	rules.required = append(rules.required, dockerIgnoreFile)
	rules.ignore.PatternMatcher, err = readIgnoreFile(ignoreDir, ignoreName)
	return rules, err
}

// findDockerfile returns the path of the Dockerfile in root and whether it exists.
// Like Docker, it accepts the default name in lowercase.
func findDockerfile(root, name string) (_ string, found bool) {
	if name == "" && !isFile(filepath.Join(root, "Dockerfile")) && isFile(filepath.Join(root, "dockerfile")) {
		return "dockerfile", true
	}
	name = path.Clean(cmp.Or(name, "Dockerfile"))
	return name, isFile(filepath.Join(root, name))
}

// pathAndLinkTarget returns name and, if it leads through symbolic links, the path in root
// of the file that it refers to.
func pathAndLinkTarget(root, name string) []string {
	if target, err := filepath.EvalSymlinks(filepath.Join(root, name)); err == nil {
		if rel, err := filepath.Rel(root, target); err == nil && filepath.IsLocal(rel) {
			return []string{name, filepath.ToSlash(rel)}
		}
	}
	return []string{name}
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// excludes reports whether to leave out an entry, and whether everything below it
// is excluded too.
func (r contextRules) excludes(name string) (excluded, withChildren bool, err error) {
	base := path.Base(name)
	if base == ".git" || !r.usesDockerfile && base == "node_modules" {
		return true, true, nil
	}
	if slices.ContainsFunc(r.required, func(p string) bool { return api.PathContains(name, p) }) {
		return false, false, nil
	}
	if excluded, err = r.ignore.MatchesOrParentMatches(name); err != nil {
		return false, false, fmt.Errorf("%w: %s: %w", ErrInvalid, dockerIgnoreFile, err)
	}
	return excluded, excluded && !r.ignore.mayReinclude(name), nil
}

// isEnvFile reports whether a file name is .env or a variant, such as .env.local,
// that is likely to hold real values.
func isEnvFile(base string) bool {
	templates := []string{".example", ".sample", ".template", ".dist"}
	return base == ".env" || strings.HasPrefix(base, ".env.") && !slices.Contains(templates, path.Ext(base))
}

// resolveLinks returns the set of existing files that paths refer to.
func resolveLinks(paths []string) map[string]bool {
	files := map[string]bool{}
	for _, name := range paths {
		if target, err := filepath.EvalSymlinks(name); err == nil {
			files[target] = true
		}
	}
	return files
}

// contextWalker adds the entries of a build context to an archive.
type contextWalker struct {
	*walker
	contextRules
	private        map[string]bool // set of ContextOptions.PrivateFiles, with symbolic links resolved
	bytes, entries int64
}

func (c *contextWalker) visit(name, path string, entry fs.DirEntry) error {
	switch excluded, withChildren, err := c.excludes(name); {
	case withChildren && entry.IsDir():
		return fs.SkipDir
	case err != nil || excluded:
		return err
	}
	if !entry.IsDir() && (isEnvFile(entry.Name()) || c.private[path]) && !c.acceptPrivateFile(name) {
		return nil
	}
	info, err := entry.Info()
	if err != nil {
		return err
	}
	if err := c.countAndCheckLimits(info); err != nil {
		return err
	}
	switch kind := entry.Type(); {
	case kind.IsDir():
		return c.addDir(name, info)
	case kind&fs.ModeSymlink != 0:
		target, err := os.Readlink(path)
		if err != nil {
			return err
		}
		return c.addSymlink(name, target)
	case kind.IsRegular():
		return c.addFile(name, path)
	}
	return nil // Sockets, pipes and devices have no content to build from.
}

// acceptPrivateFile reports whether to include a file that may hold secrets, and records
// a warning.
func (c *contextWalker) acceptPrivateFile(name string) bool {
	const maxWarnings = 10
	warning := name + " is excluded from the build context; if the build needs it, use build arguments or secrets"
	if c.usesDockerfile {
		warning = name + " is in the build context and can end up in the image; add it to " + dockerIgnoreFile
	}
	if len(c.warnings) < maxWarnings {
		c.warnings = append(c.warnings, warning)
	}
	return c.usesDockerfile
}

// countAndCheckLimits adds an entry to the totals and fails if they exceed a limit.
func (c *contextWalker) countAndCheckLimits(info fs.FileInfo) error {
	if info.Mode().IsRegular() {
		c.bytes += info.Size()
	}
	if c.entries++; c.entries > maxContextEntries {
		return contextTooLarge(fmt.Sprintf("%d files", maxContextEntries))
	}
	if c.bytes > maxContextBytes {
		return contextTooLarge(fmt.Sprintf("%d GiB", maxContextBytes>>30))
	}
	return nil
}
