package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

// localSource is the source of a relative bind mount.
type localSource struct {
	at        string // Compose key of the mount
	name      string // path relative to the project directory
	key       string // key in the spec's Files
	home      bool   // the path starts with ~
	mustExist bool
}

// outsideProjectPattern matches the keys of sources outside the project directory.
var outsideProjectPattern = regexp.MustCompile(`^_(home|parent\d+)(/|$)`)

// addBindSource records the source of a relative bind mount and returns its path in
// the spec. That path identifies data on nodes, so it depends only on the text of
// the source: ../../x is _parent2/x, and ~/x is _home/x.
func (c *converter) addBindSource(at, source string, mustExist bool) string {
	name := path.Clean(filepath.ToSlash(source))
	s := localSource{at: at, name: name, key: name, mustExist: mustExist}
	levels, rest := 0, name+"/"
	for ; strings.HasPrefix(rest, "../"); levels++ {
		rest = rest[len("../"):]
	}
	if inHome, ok := strings.CutPrefix(source, homeMarker); ok {
		s.key, s.home = path.Join("_home", path.Clean("/"+inHome)), true
	} else if levels > 0 {
		s.key = path.Join(fmt.Sprint("_parent", levels), rest)
	}
	switch _, uploaded := c.spec.FileKey(s.key); {
	case uploaded && s.key == name:
	case !c.allowsLocalFiles():
		c.refuse(at, "a Compose file sent directly to the API or pasted into the console "+
			"cannot mount local files; use a named volume, a config with content, or the CLI")
	case outsideProjectPattern.MatchString(name):
		c.refuse(at, "the directory names _home and _parentN are reserved; rename %s", name)
	default:
		c.sources = append(c.sources, s)
	}
	return s.key
}

// resolveBindSources adds the bind mount sources to the spec, except those nested in
// another source. It returns the local paths to upload, by key in the spec's Files.
func (c *converter) resolveBindSources() map[string]string {
	depth := func(s localSource) int { return len(path.Join("/", s.key)) }
	slices.SortFunc(c.sources, func(a, b localSource) int { return cmp.Compare(depth(a), depth(b)) })
	uploads := map[string]string{}
	for _, s := range c.sources {
		outer, nested := c.spec.FileKey(s.key)
		if outer == "." && outsideProjectPattern.MatchString(s.key) {
			c.refuse(s.at, "cannot mount both the whole project directory and a path outside it; "+
				"mount subdirectories or use a named volume")
			continue
		}
		local, isFile := c.locate(s, c.spec.FileIsWritable(cmp.Or(outer, s.key)))
		if !nested {
			c.spec.Files[s.key] = api.FileSource{SingleFile: isFile}
			if local != "" {
				uploads[s.key] = local
			}
		}
	}
	return uploads
}

// locate returns the local path of a bind mount source, or "" if there is nothing to upload.
func (c *converter) locate(s localSource, writable bool) (local string, isFile bool) {
	if s.home {
		// Home directories hold private or large data, such as ~/.ssh, that
		// must not be copied to every node by accident.
		const reason = "paths under ~ are not uploaded"
		if writable && !s.mustExist {
			c.warn(s.at, "%s; this is a persistent directory on the node that starts empty", reason)
		} else {
			c.refuse(s.at, "%s; use a relative path, or an absolute path on the node", reason)
		}
		return "", false
	}
	// Symbolic links are not resolved, because ignore patterns refer to the path
	// within the project.
	if local = c.localPath("./" + s.name); local == "" {
		return "", false
	}
	info, err := os.Stat(local)
	switch {
	case errors.Is(err, fs.ErrNotExist) && writable && !s.mustExist:
		c.warn(s.at, "%s does not exist locally; on a new node it starts as an empty directory", s.name)
	case err != nil:
		c.fileError(s.at, s.name, err)
	case !info.IsDir() && !info.Mode().IsRegular():
		c.refuse(s.at, "%s is not a regular file or directory; use an absolute path on the node", s.name)
	default:
		return local, !info.IsDir()
	}
	return "", false
}

// readServiceFiles applies a service's env_file and label_file.
func (c *converter) readServiceFiles(at string, s types.ServiceConfig) types.ServiceConfig {
	envFiles, labelFiles := s.EnvFiles, s.LabelFiles
	s.EnvFiles, s.LabelFiles = nil, nil
	for _, file := range envFiles {
		if !bool(file.Required) || c.requireFile(at+".env_file", file.Path) {
			file.Path = c.localPath(file.Path)
			s.EnvFiles = append(s.EnvFiles, file)
		}
	}
	for _, name := range labelFiles {
		if c.requireFile(at+".label_file", name) {
			s.LabelFiles = append(s.LabelFiles, c.localPath(name))
		}
	}
	if c.repository != nil {
		s.PreStart = nil // unsupported, and compose-go would read its env files
		if err := c.repository.limitEnvAndLabelFiles(&s); err != nil {
			c.refuse(at, "%v", err)
			return s
		}
	}
	project := &types.Project{Services: types.Services{s.Name: s}, Environment: c.env}
	project, err := project.WithServicesEnvironmentResolved(true)
	if err == nil {
		project, err = project.WithServicesLabelsResolved(true)
	}
	if err != nil {
		c.refuse(at, "%v", err)
		return s
	}
	return project.Services[s.Name]
}

// privateFiles returns the paths of the secret files and env files in model, sorted.
func (c *converter) privateFiles(model map[string]any) (files []string) {
	add := func(value any) {
		if name, _ := value.(string); name != "" && c.allowsLocalFiles() {
			if name = paths.ExpandUser(name); !filepath.IsAbs(name) {
				name = filepath.Join(c.dir, name)
			}
			files = append(files, name)
		}
	}
	for _, secret := range asMap(model["secrets"]) {
		add(asMap(secret)["file"])
	}
	for _, service := range asMap(model["services"]) {
		envFiles, _ := asMap(service)["env_file"].([]any)
		for _, file := range envFiles {
			add(asMap(file)["path"])
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(files)))
}

// readFile reads a config or secret. It reads at most one byte over the size limit.
func (c *converter) readFile(at, name string) (content string, executable bool) {
	file, err := os.Open(c.localPath(name))
	if err != nil {
		c.fileError(at, name, err)
		return "", false
	}
	defer file.Close()
	data, readErr := io.ReadAll(io.LimitReader(file, maxExpandedBytes+1))
	info, statErr := file.Stat()
	if err := cmp.Or(readErr, statErr); err != nil {
		c.fileError(at, name, err)
		return "", false
	}
	return string(data), info.Mode()&0o100 != 0
}

// localPath returns the absolute path of a file of the project. If it is outside
// the project's repository, localPath reports a problem and returns "".
func (c *converter) localPath(name string) string {
	if c.repository != nil {
		path, err := c.repository.resolve(c.dir, name)
		if err != nil {
			c.problems = append(c.problems, err.Error())
		}
		return path
	}
	if name = paths.ExpandUser(name); filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(c.dir, name)
}

func (c *converter) requireFile(at, name string) bool {
	_, err := os.Stat(c.localPath(name))
	if err != nil {
		c.fileError(at, name, err)
	}
	return err == nil
}

func (c *converter) fileError(at, name string, err error) {
	if c.localPath(name) == "" {
		return // already reported
	}
	if errors.Is(err, fs.ErrNotExist) {
		c.reportMissing(at, "%s does not exist; create it or correct the path", name)
	} else {
		c.refuse(at, "%v", err)
	}
}

// reportMissing reports that a required local file or variable does not exist. This is
// an error unless [Options.AllowMissing] is set.
func (c *converter) reportMissing(at, format string, args ...any) {
	if c.allowMissing {
		c.warn(at, format, args...)
	} else {
		c.refuse(at, format, args...)
	}
}
