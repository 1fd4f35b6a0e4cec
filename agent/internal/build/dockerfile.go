package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/beckon-fleet/beckon/agent/internal/buildkit"
	"github.com/beckon-fleet/beckon/agent/internal/dockerfile"
	"github.com/beckon-fleet/beckon/agent/internal/staticsite"
	"github.com/beckon-fleet/beckon/api"
)

const (
	maxDockerfileBytes = 1 << 20
	// ignoreNothing overrides the .dockerignore of a context that is already
	// filtered. It holds a comment because BuildKit treats an empty file as
	// missing.
	ignoreNothing = "#\n"
)

// recipe is the input of a BuildKit build, apart from the context.
type recipe struct {
	dockerfile []byte
	ignore     []byte // patterns that replace the context's .dockerignore, or nil
	settings   api.BuildSettings
}

// defaultDockerfile returns the name of the source's Dockerfile, or "".
func defaultDockerfile(source fs.FS) string {
	for _, name := range []string{"Dockerfile", "dockerfile"} {
		if info, err := fs.Lstat(source, name); err == nil && !info.IsDir() {
			return name
		}
	}
	return ""
}

func (t *task) buildDockerfile(ctx context.Context, source *os.Root) (err error) {
	r := recipe{settings: t.input.Settings}
	if inline := r.settings.DockerfileInline; inline != "" {
		r.dockerfile, r.ignore = []byte(inline), []byte(ignoreNothing)
		return t.runBuildKit(ctx, source, r)
	}
	name := cmp.Or(r.settings.Dockerfile, defaultDockerfile(source.FS()), "Dockerfile")
	if r.dockerfile, err = readSmallFile(source, name); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the build context has no file %s: add it, or correct the path of the Dockerfile", name)
	} else if err != nil {
		return fmt.Errorf("read the Dockerfile: %w", err)
	}
	if r.ignore, err = readSmallFile(source, name+".dockerignore"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return t.runBuildKit(ctx, source, r)
}

func readSmallFile(root *os.Root, name string) ([]byte, error) {
	file, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxDockerfileBytes+1))
	if len(content) > maxDockerfileBytes {
		return nil, fmt.Errorf("%s is larger than %s", name, humanize.IBytes(maxDockerfileBytes))
	}
	return content, err
}

func (t *task) buildStaticSite(ctx context.Context, source *os.Root) error {
	site, err := staticsite.Generate(source.FS(), t.input)
	if err != nil {
		return err
	}
	for _, note := range site.Notes {
		t.log.printf("%s", note)
	}
	// The generated directories replace any source files that have the same names.
	for name := range site.Files {
		err = cmp.Or(err, source.RemoveAll(path.Dir(name)))
	}
	for name, content := range site.Files {
		err = cmp.Or(err, source.MkdirAll(path.Dir(name), 0o755), source.WriteFile(name, content, 0o644),
			source.Chmod(path.Dir(name), 0o755), source.Chmod(name, 0o644)) // regardless of the umask
	}
	if err != nil {
		return fmt.Errorf("add generated files to the build context: %w", err)
	}
	r := recipe{dockerfile: []byte(site.Dockerfile), ignore: []byte(ignoreNothing), settings: t.input.Settings}
	r.settings.Args = site.Args
	return t.runBuildKit(ctx, source, r)
}

// runBuildKit builds a Dockerfile and tags the image as t.output.
func (t *task) runBuildKit(ctx context.Context, source *os.Root, r recipe) error {
	p := t.payload
	engine, err := t.cfg.Engine.BuildKit(ctx)
	if err != nil {
		return err
	}
	file, err := dockerfile.Parse(r.dockerfile, dockerfile.Options{
		Args: r.settings.Args, BuildPlatform: engine.Platform, TargetPlatform: p.Platform,
	})
	if err != nil {
		return fmt.Errorf("invalid Dockerfile: %w", err)
	}
	if r, err = t.pullBaseImages(ctx, r, file); err != nil {
		return err
	}
	req := buildkit.Request{
		Scope:      t.cfg.Namespace + "/" + t.cacheOwner(p.App),
		ContextDir: source.Name(), DockerfileDir: filepath.Join(t.dir, "dockerfile"),
		Tag: t.output, Platform: p.Platform, Frontend: file.Frontend, Settings: r.settings,
		Secrets: t.input.Secrets, Registries: t.secrets.Registries, Log: t.log,
	}
	if err := r.write(req.DockerfileDir); err != nil {
		return err
	}
	limit := t.limitMemory(engine.CgroupErr)
	if limit != nil {
		req.CgroupParent = "/" + limit.name
		defer t.releaseMemory(ctx, limit)
	}
	defer t.recordCacheUse(time.Now())

	result, err := buildkit.Build(ctx, t.cfg.Engine, req)
	if errors.Is(err, buildkit.ErrFrontendUnavailable) {
		t.log.printf("Cannot download %s; using the engine's built-in Dockerfile frontend", req.Frontend)
		req.Frontend = ""
		result, err = buildkit.Build(ctx, t.cfg.Engine, req)
	}
	switch {
	case limit == nil:
	case err != nil && limit.exceeded():
		return fmt.Errorf("the build ran out of memory (limit: %s): raise the limit with "+
			"'beckon node builder enable NODE --memory SIZE': %w", humanize.IBytes(uint64(p.MemBytes)), err)
	case result.RanCommands && !limit.applied():
		t.warnUnlimited(errors.New("the engine ran the build outside the agent's cgroup"))
	}
	return err
}

// write creates a directory that holds the Dockerfile. It is separate from the
// context so that COPY never sees a rewritten or generated Dockerfile.
func (r recipe) write(dir string) error {
	err := cmp.Or(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "Dockerfile"), r.dockerfile, 0o644))
	if err == nil && r.ignore != nil {
		err = os.WriteFile(filepath.Join(dir, "Dockerfile.dockerignore"), r.ignore, 0o644)
	}
	return err
}

// pullBaseImages validates the images that the Dockerfile refers to and pulls the
// ones that are in the built-in registry. It returns r with the Dockerfile rewritten
// to use the local copies. BuildKit normally pulls the other images.
func (t *task) pullBaseImages(ctx context.Context, r recipe, file *dockerfile.File) (_ recipe, err error) {
	images := file.Images()
	isInternal := func(image dockerfile.Image) bool { return api.IsInternalImage(image.Reference) }
	// With its pull option, BuildKit would also try to pull the local copies, and
	// fail. In that case, turn the option off and pull every image here.
	pullAll := r.settings.Pull && slices.ContainsFunc(images, isInternal)
	r.settings.Pull = r.settings.Pull && !pullAll

	local := map[dockerfile.Image]string{}
	for _, image := range images {
		if isInternal(image) || pullAll {
			local[image], err = t.ensureImage(ctx, image.Reference, image.Platform)
		} else {
			err = checkReference(image.Reference)
		}
		if err != nil {
			return r, err
		}
	}
	r.dockerfile, err = file.Rewrite(local)
	return r, err
}
