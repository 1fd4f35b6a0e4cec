package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/git"
	"github.com/beckon-fleet/beckon/server/internal/pack"
)

const (
	// newFileID is the placeholder ID of an archive that a dry run did not store.
	newFileID = "file_new"
	// maxStoredBytes bounds the total size of the archives created from one git fetch.
	maxStoredBytes = 4 * api.MaxFileBytes
)

// checkIgnoreFiles checks that no ignore file is a symbolic link to a path outside
// the checkout. These are the only files for which package pack follows links.
func checkIgnoreFiles(c *git.Checkout) error {
	return fs.WalkDir(os.DirFS(c.Dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && (strings.HasSuffix(name, ".dockerignore") || entry.Name() == pack.IgnoreFile) {
			_, err = c.Path(name)
		}
		return err
	})
}

func (j *job) attachMounts(ctx context.Context, c *git.Checkout, project *compose.Project) error {
	for _, key := range slices.Sorted(maps.Keys(project.Uploads)) {
		packed, err := pack.Mount(ctx, project.Uploads[key], key)
		if err != nil {
			return packError(c, "mount "+key, err)
		}
		archive, err := j.store(ctx, packed)
		if err != nil {
			return err
		}
		mounted := project.Spec.Files[key]
		mounted.Archive = &archive
		project.Spec.Files[key] = mounted
	}
	return nil
}

func (j *job) attachContexts(ctx context.Context, c *git.Checkout, project *compose.Project) error {
	for _, name := range slices.Sorted(maps.Keys(project.Contexts)) {
		build := project.Spec.Services[name].Build
		archive, err := j.storeContext(ctx, c, name, project.Contexts[name], pack.ContextOptions{
			Settings: build.BuildSettings, ExternalDockerfile: project.Dockerfiles[name],
			PrivateFiles: project.PrivateFiles,
		})
		if err != nil {
			return err
		}
		build.Context = &archive
	}
	return nil
}

// storeContext archives a service's build context, which is dir in the checkout.
func (j *job) storeContext(
	ctx context.Context, c *git.Checkout, service, dir string, opts pack.ContextOptions,
) (api.Archive, error) {
	rel, err := filepath.Rel(c.Dir, dir)
	if err != nil {
		return api.Archive{}, err
	}
	// Reject a Dockerfile path that leads out of the repository.
	for _, name := range []string{"Dockerfile", "dockerfile"} {
		if _, err := c.Path(filepath.Join(rel, cmp.Or(opts.Settings.Dockerfile, name))); err != nil {
			return api.Archive{}, err
		}
	}
	packed, err := pack.Context(ctx, dir, opts)
	if err != nil {
		return api.Archive{}, packError(c, "service "+service, err)
	}
	for _, warning := range packed.Warnings {
		j.result.Warnings = append(j.result.Warnings, "service "+service+": "+warning)
	}
	j.req.Log(fmt.Sprintf("Archived the build context of %s (files: %d, bytes: %d)",
		service, packed.FileCount, packed.Size))
	return j.store(ctx, packed)
}

// store stores an archive as an encrypted file and deletes its temporary copy. A dry
// run only looks for an identical file that is already stored.
func (j *job) store(ctx context.Context, packed *pack.Archive) (_ api.Archive, err error) {
	defer packed.Remove()
	if j.storedBytes += packed.Size; j.storedBytes > maxStoredBytes {
		return api.Archive{}, api.Errorf(api.Invalid,
			"the mounts and build contexts exceed %d GiB in total; exclude files with .dockerignore",
			maxStoredBytes>>30)
	}
	var f api.File
	if j.req.DryRun {
		f, err = j.files.FindEncrypted(ctx, packed.SHA256)
	} else {
		f, err = j.files.Store(ctx, packed.File)
	}
	return api.Archive{FileID: cmp.Or(f.ID, newFileID), SHA256: f.SHA256, SizeBytes: f.SizeBytes}, err
}

// packError converts an error about the repository's content to [api.Invalid].
func packError(c *git.Checkout, subject string, err error) error {
	if errors.As(err, new(*fs.PathError)) || errors.Is(err, context.Canceled) {
		return fmt.Errorf("%s: %w", subject, err)
	}
	relative := strings.NewReplacer(c.Dir+"/", "", c.Dir, ".")
	return api.Errorf(api.Invalid, "%s: %s", subject, relative.Replace(err.Error()))
}
