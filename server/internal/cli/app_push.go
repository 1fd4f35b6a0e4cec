package cli

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/pack"
	urfave "github.com/urfave/cli/v2"
)

func pushCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "push",
		Usage: "Create or update an app from a directory",
		Description: `Upload DIR as the app's archive. Run "beckon deploy APP" to deploy it. Settings from
an earlier push are kept unless you override them. Symbolic links are preserved.

To exclude files, list patterns in DIR/.beckonignore using .dockerignore syntax:
"*.log" matches at the top level, "**/*.log" matches at any depth, and
"!keep.log" makes an exception.`,
		ArgsUsage: "APP DIR",
		Flags:     specFlags("`COMMAND` that starts the app, such as ./server; split on spaces"),
		Action:    apiAction(push),
	}
}

func push(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	req, err := inv.pushRequest(ctx, name)
	if err != nil {
		return err
	}
	archive, err := pack.Dir(ctx, inv.Args().Get(1))
	if errors.Is(err, pack.ErrInvalid) {
		return cmdline.Usagef("app push: %v", err)
	}
	if err != nil {
		return err
	}
	defer archive.Remove()
	file, err := upload(ctx, inv, archive)
	if err != nil {
		return err
	}
	req.Archive = &api.Archive{FileID: file.ID}
	req.WriteOptions = writeOptions(0)
	res, err := call(ctx, inv, api.PutApp, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		a := res.Value.App
		err := inv.printf("app %s saved: %s (%s, %s) on %s",
			a.Name, file.ID, pluralize(archive.FileCount, "file"),
			formatSize(file.SizeBytes), formatPlacement(a.Placement))
		if err != nil {
			return err
		}
		inv.infof("deploy it with: beckon deploy %s", a.Name)
		return nil
	})
}

// pushRequest applies the flags to the app's current spec, if any, and
// validates the result before anything is uploaded. The caller sets the
// archive.
func (inv *invocation) pushRequest(ctx context.Context, name string) (req api.PutAppRequest, err error) {
	current, err := call(ctx, inv, api.GetApp, api.AppRequest{App: name})
	switch {
	case errors.Is(err, api.NotFound):
	case err != nil:
		return req, err
	case current.Value.Spec.Archive != nil:
		req.AppSpec, req.Placement = current.Value.Spec, current.Value.Placement
		name = current.Value.Name
	default: // an image app's command and limits do not carry over
		req.Placement = current.Value.Placement
		name = current.Value.Name
	}
	req.App = name
	if err := inv.applySpecFlags(&req); err != nil {
		return req, err
	}
	if len(req.Command) == 0 {
		return req, cmdline.Usagef("app push: --command is required (example: --command ./server)")
	}
	req.Archive = &api.Archive{FileID: "pending"}
	if err := req.Validate(); err != nil {
		return req, cmdline.Usagef("app push: %s", api.AsError(err).Detail)
	}
	return req, nil
}

func upload(ctx context.Context, inv *invocation, archive *pack.Archive) (f api.File, err error) {
	if archive.Size > api.MaxFile {
		return f, cmdline.Usagef("app push: the archive is %s and the limit is %s; exclude files with .beckonignore",
			formatSize(archive.Size), formatSize(api.MaxFile))
	}
	body := &progressReader{Reader: archive.File, inv: inv, total: archive.Size, enabled: cmdline.IsTerminal(inv.info)}
	defer body.clear()
	header := http.Header{}
	header.Set(api.HeaderDigest, api.Digest(archive.SHA256))
	res, err := client.Upload[api.PutFileResponse](ctx, inv.client, api.PutFile, header,
		io.NopCloser(body), archive.Size)
	if _, isAPIError := errors.AsType[*api.Error](err); err != nil && !isAPIError && ctx.Err() == nil {
		return f, cmdline.WithHint(cmdline.Unreachable(err), "the partial upload was discarded; run the command again")
	}
	if err == nil && res.SHA256 != hex.EncodeToString(archive.SHA256) {
		return f, cmdline.Failedf("upload checksum mismatch: the server reports sha256 %s", res.SHA256)
	}
	return res.File, err
}

// progressReader displays upload progress on a terminal.
type progressReader struct {
	io.Reader
	inv     *invocation
	total   int64
	enabled bool

	sent       int64
	lastUpdate time.Time
}

// Read implements [io.Reader] and updates the display.
func (p *progressReader) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b)
	p.sent += int64(n)
	if p.enabled && time.Since(p.lastUpdate) > 200*time.Millisecond {
		p.lastUpdate = time.Now()
		fmt.Fprintf(p.inv.info, "\r\x1b[Kuploading: %s of %s", formatSize(p.sent), formatSize(p.total))
	}
	return n, err
}

// clear erases the progress line.
func (p *progressReader) clear() {
	if p.enabled {
		fmt.Fprint(p.inv.info, "\r\x1b[K")
	}
}
