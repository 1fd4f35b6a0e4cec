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
		Flags:     wishFlags(),
		Action:    verb(push),
	}
}

func push(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	wish, err := op.pushedWish(ctx, name)
	if err != nil {
		return err
	}
	archive, err := pack.Dir(ctx, op.Args().Get(1))
	if errors.Is(err, pack.ErrInvalid) {
		return cmdline.Usagef("app push: %v", err)
	}
	if err != nil {
		return err
	}
	defer archive.Remove()
	file, err := upload(ctx, op, archive)
	if err != nil {
		return err
	}
	wish.Archive = &api.Archive{FileID: file.ID}
	wish.WriteOptions = write(0)
	res, err := call(ctx, op, api.PutApp, wish)
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		a := res.Value.App
		if err := op.say("app %s saved: %s (%s, %s) on %s", a.Name, file.ID, several(archive.FileCount, "file"), size(file.SizeBytes), place(a.Placement)); err != nil {
			return err
		}
		op.tell("deploy it with: beckon deploy %s", a.Name)
		return nil
	})
}

// pushRequest applies the flags to the app's current spec, if any, and
// validates the result before anything is uploaded. The caller sets the
// archive.
func (op *operator) pushedWish(ctx context.Context, name string) (wish api.PutAppRequest, err error) {
	now, err := call(ctx, op, api.GetApp, api.AppRequest{App: name})
	switch {
	case errors.Is(err, api.NotFound):
	case err != nil:
		return wish, err
	case now.Value.Spec.Archive != nil:
		wish.AppSpec, wish.Placement = now.Value.Spec, now.Value.Placement
		name = now.Value.Name
	default: // an image app's command and limits do not carry over
		wish.Placement = now.Value.Placement
		name = now.Value.Name
	}
	wish.App = name
	if err := op.amend(&wish); err != nil {
		return wish, err
	}
	if len(wish.Command) == 0 {
		return wish, cmdline.Usagef("app push: --command is required (example: --command ./server)")
	}
	wish.Archive = &api.Archive{FileID: "pending"}
	if err := wish.Validate(); err != nil {
		return wish, cmdline.Usagef("app push: %s", api.AsError(err).Detail)
	}
	return wish, nil
}

func upload(ctx context.Context, op *operator, p *pack.Archive) (f api.File, err error) {
	if p.Size > api.MaxFile {
		return f, cmdline.Usagef("app push: the archive is %s and the limit is %s; exclude files with .beckonignore", size(p.Size), size(api.MaxFile))
	}
	body := &progress{Reader: p.File, op: op, total: p.Size, shown: cmdline.IsTerminal(op.note)}
	defer body.end()
	header := http.Header{}
	header.Set(api.HeaderDigest, api.Digest(p.SHA256))
	res, err := client.Upload[api.PutFileResponse](ctx, op.client, api.PutFile, header, io.NopCloser(body), p.Size)
	if _, refused := errors.AsType[*api.Error](err); err != nil && !refused && ctx.Err() == nil {
		return f, cmdline.WithHint(cmdline.Unreachable(err), "the partial upload was discarded; run the command again")
	}
	if err == nil && res.SHA256 != hex.EncodeToString(p.SHA256) {
		return f, cmdline.Failedf("upload checksum mismatch: the server reports sha256 %s", res.SHA256)
	}
	return res.File, err
}

// progressReader displays upload progress on a terminal.
type progress struct {
	io.Reader
	op    *operator
	total int64
	shown bool

	sent int64
	last time.Time
}

// Read implements [io.Reader] and updates the display.
func (p *progress) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b)
	p.sent += int64(n)
	if p.shown && time.Since(p.last) > 200*time.Millisecond {
		p.last = time.Now()
		fmt.Fprintf(p.op.note, "\r\x1b[Kuploading: %s of %s", size(p.sent), size(p.total))
	}
	return n, err
}

// clear erases the progress line.
func (p *progress) end() {
	if p.shown {
		fmt.Fprint(p.op.note, "\r\x1b[K")
	}
}
