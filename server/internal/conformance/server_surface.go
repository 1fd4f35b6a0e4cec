package conformance

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

func (s *site) leasesLogs(ctx context.Context, n *node) error {
	app, err := n.app(ctx, api.AppSpec{Image: "conformance:1"})
	if err != nil {
		return err
	}
	if _, _, err := n.deploy(ctx, app); err != nil {
		return err
	}
	if _, err := n.beat(ctx, capacity); err != nil { // nobody waits for a node that is offline
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	read := make(chan string, 1)
	go func() { read <- s.firstLine(ctx, app.Name) }()
	lease, err := n.lease(ctx)
	if err != nil {
		return err
	}
	if lease.AppID != app.ID {
		return expected("a lease of the app that is read", lease.AppID)
	}
	post := api.PostLogRequest{
		ID: lease.ID, Seq: lease.Seq + 1, DeploymentID: "dep_conformance", End: true,
		Lines: []api.LogLine{{At: n.joined.ServerTime, Stream: "stdout", Line: "conformance was here"}},
	}
	if _, err := client.Call(ctx, n.Client, api.PostLog, post); err != nil {
		return expected("a line to be taken", told(err))
	}
	if line := <-read; !strings.Contains(line, "conformance was here") {
		return expected("the reader to get the line", fmt.Sprintf("%q", line))
	}
	post.ID = "log_conformance"
	_, err = client.Call(ctx, n.Client, api.PostLog, post)
	return refused("a line for a lease that is not there", err, api.NotFound)
}

// firstLine reads the log of an app as an operator.
func (s *site) firstLine(ctx context.Context, app string) string {
	body, err := client.Stream(ctx, s.Operator, api.GetAppLogs, api.AppLogsRequest{App: app, Tail: "5"}, "application/x-ndjson")
	if err != nil {
		return err.Error()
	}
	defer body.Close()
	for lines := bufio.NewScanner(body); lines.Scan(); {
		if len(lines.Bytes()) > 0 {
			return lines.Text()
		}
	}
	return "nothing"
}

// lease waits until somebody reads.
func (n *node) lease(ctx context.Context) (l api.LogLease, err error) {
	for have := ""; ; {
		cursors, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{IfNoneMatch: have, WaitS: int(api.MaxWait)})
		if err != nil && !errors.Is(err, client.ErrNotModified) {
			return l, expected("a logs cursor that moves when a log is read", err)
		}
		have = cursors.Tag
		res, err := client.Call(ctx, n.Client, api.ListLogLeases, api.LogLeasesRequest{})
		if err != nil {
			return l, fmt.Errorf("logs: %w", err)
		}
		if len(res.Leases) > 0 {
			return res.Leases[0], nil
		}
	}
}

func (s *site) servesFiles(ctx context.Context, n *node) error {
	other, err := s.join(ctx)
	if err != nil {
		return err
	}
	content, file, err := s.upload(ctx)
	if err != nil {
		return err
	}
	app, err := n.app(ctx, api.AppSpec{Archive: &api.Archive{FileID: file.ID}, Command: []string{"./run"}})
	if err != nil {
		return err
	}
	if _, _, err := n.deploy(ctx, app); err != nil {
		return err
	}
	path := strings.Replace(api.GetFile.Path, "{id}", file.ID, 1)
	whole, err := ask(ctx, n.Client, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	if whole.StatusCode != http.StatusOK || !bytes.Equal(whole.body, content) || whole.Header.Get("ETag") != api.FileETag(file.SHA256) {
		return expected("the file as it was uploaded, under its hash", fmt.Sprintf("%s, %d bytes, %s", whole.Status, len(whole.body), whole.Header.Get("ETag")))
	}
	part, err := ask(ctx, n.Client, http.MethodGet, path, "", "Range", "bytes=100-", "If-Range", whole.Header.Get("ETag"))
	if err != nil {
		return err
	}
	if part.StatusCode != http.StatusPartialContent || !bytes.Equal(part.body, content[100:]) {
		return expected("206 and the rest, from byte 100 on", fmt.Sprintf("%s, %d bytes", part.Status, len(part.body)))
	}
	hidden, err := ask(ctx, other.Client, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return refused("a file that another node needs", hidden.verdict(), api.NotFound)
}

// upload stores an archive.
func (s *site) upload(ctx context.Context) (content []byte, f api.PutFileResponse, err error) {
	if content, err = archive(); err != nil {
		return nil, f, err
	}
	f, err = client.Upload[api.PutFileResponse](context.WithoutCancel(ctx), s.Operator, api.PutFile, nil, bytes.NewReader(content), int64(len(content)))
	if err == nil {
		s.later(remove(s, api.DeleteFile, api.DeleteFileRequest{ID: f.ID}))
	}
	return content, f, err
}

// archive is a tar that nobody else has.
func archive() ([]byte, error) {
	var text bytes.Buffer
	w, name := tar.NewWriter(&text), rand.Text()
	err := errors.Join(w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(name))}), second(w.Write([]byte(name))), w.Close())
	return text.Bytes(), err
}

func second(_ int, err error) error { return err }

func (s *site) refusesOperators(ctx context.Context) error {
	nobody := client.New(s.Operator.Base, s.Operator.HTTP.Transport, http.Header{})
	_, err := client.Call(ctx, nobody, api.ListNodes, api.ListNodesRequest{})
	if err := refused("a call without a token", err, api.OperatorTokenMissing); err != nil {
		return err
	}
	a, err := ask(ctx, s.Operator, http.MethodPost, api.CreateJoinToken.Path, `{"nmae": "conformance"}`)
	if err != nil {
		return err
	}
	return refused("a member that is misspelt", a.verdict(), api.Invalid)
}

func (s *site) repeatsAnswers(ctx context.Context, n *node) error {
	req := harmless(n.id)
	req.IdempotencyKey = s.next()
	first, err := operate(ctx, s, api.SendCommand, req)
	if err != nil {
		return err
	}
	again, err := operate(ctx, s, api.SendCommand, req)
	if err != nil || again.ID != first.ID {
		return expected("the command that the first request made", fmt.Sprintf("%q, %s", again.ID, told(err)))
	}
	req.ExpiresInS = 60
	_, err = operate(ctx, s, api.SendCommand, req)
	return refused("another request with the same key", err, api.IdempotencyKeyReused)
}
