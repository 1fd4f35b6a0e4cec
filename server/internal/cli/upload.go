package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/pack"
)

// uploadMounts uploads the project's local files and records them in its spec.
func (inv *invocation) uploadMounts(ctx context.Context, project *compose.Project) error {
	for _, key := range slices.Sorted(maps.Keys(project.Uploads)) {
		archive, err := pack.Mount(ctx, project.Uploads[key], key)
		if err != nil {
			return packError(err)
		}
		file, err := inv.upload(ctx, key, archive)
		archive.Remove()
		if err != nil {
			return err
		}
		if file.Created {
			inv.infof("uploaded %s (%s, %s)", key, pluralize(archive.FileCount, "file"), formatSize(archive.Size))
		}
		source := project.Spec.Files[key]
		source.Archive = &api.Archive{FileID: file.ID}
		project.Spec.Files[key] = source
	}
	return nil
}

// uploadContexts uploads the project's local build contexts and records them in
// its spec.
func (inv *invocation) uploadContexts(ctx context.Context, project *compose.Project) error {
	uploaded := map[string]string{} // file IDs by digest, because services often share a context
	for _, service := range slices.Sorted(maps.Keys(project.Contexts)) {
		name, build := "the build context of "+service, project.Spec.Services[service].Build
		inv.bar.SetText("archiving " + name)
		archive, err := pack.Context(ctx, project.Contexts[service], pack.ContextOptions{
			Settings: build.BuildSettings, ExternalDockerfile: project.Dockerfiles[service],
			PrivateFiles: project.PrivateFiles,
		})
		inv.bar.Clear()
		if err != nil {
			return packError(fmt.Errorf("service %s: %w", service, err))
		}
		inv.warn(archive.Warnings...)
		digest := string(archive.SHA256)
		var file api.PutFileResponse
		if uploaded[digest] == "" {
			file, err = inv.upload(ctx, name, archive)
			uploaded[digest] = file.ID
		}
		archive.Remove()
		if err != nil {
			return err
		}
		if file.Created {
			inv.infof("uploaded %s (%s, %s)", name, pluralize(archive.FileCount, "file"), formatSize(archive.Size))
		}
		build.Context = &api.Archive{FileID: uploaded[digest]}
	}
	return nil
}

// checkMounts returns an error if the project's local files cannot be archived.
func checkMounts(ctx context.Context, project *compose.Project) error {
	for _, key := range slices.Sorted(maps.Keys(project.Uploads)) {
		archive, err := pack.Mount(ctx, project.Uploads[key], key)
		if err != nil {
			return packError(err)
		}
		archive.Remove()
	}
	return nil
}

// packError converts [pack.ErrInvalid] to a usage error.
func packError(err error) error {
	if errors.Is(err, pack.ErrInvalid) {
		return cmdline.Usagef("%v", err)
	}
	return err
}

// upload sends an archive to the server, which verifies its digest and stores it
// encrypted. name describes the archive in progress and error messages.
func (inv *invocation) upload(
	ctx context.Context, name string, archive *pack.Archive,
) (f api.PutFileResponse, err error) {
	if archive.Size > api.MaxFileBytes {
		return f, cmdline.Usagef("the archive of %s is %s and the limit is %s; exclude files with %s",
			name, formatSize(archive.Size), formatSize(api.MaxFileBytes), pack.IgnoreFile)
	}
	e := api.PutFile
	target, header := e.Encode(api.PutFileRequest{Digest: api.Digest(archive.SHA256), Encrypt: true})
	e.Path = target
	res, err := uploadContent[api.PutFileResponse](ctx, inv, name, e, header, archive.File, archive.Size)
	if _, isAPIError := errors.AsType[*api.Error](err); err != nil && !isAPIError && ctx.Err() == nil {
		return f, cmdline.WithHint(cmdline.Unreachable(err), "the partial upload was discarded; run the command again")
	}
	return res, err
}

// uploadContent sends the first size bytes of content to e, and shows a progress bar
// labeled with name. It retries failed requests, so e must deduplicate uploads by
// content.
func uploadContent[Res any](
	ctx context.Context, inv *invocation, name string,
	e api.RawEndpoint, header http.Header, content io.ReaderAt, size int64,
) (res Res, err error) {
	err = inv.retry(ctx, func() (err error) {
		body := inv.bar.Track(io.NewSectionReader(content, 0, size), size, func(sent int64) string {
			return fmt.Sprintf("uploading %s: %s of %s", name, formatSize(sent), formatSize(size))
		})
		defer body.Close()
		res, err = client.Upload[Res](ctx, inv.client, e, header, io.NopCloser(body), size)
		return err
	})
	return res, err
}
