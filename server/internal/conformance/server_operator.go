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

// checkLogLeases checks that reading an app's logs gives its node a log lease (a
// time-limited request to send logs), and that the lines the node then uploads
// reach the operator.
func (s *serverFixture) checkLogLeases(ctx context.Context, n *node) error {
	app, err := n.createApp(ctx, imageService())
	if err != nil {
		return err
	}
	if _, _, err := n.deploy(ctx, app); err != nil {
		return err
	}
	// The server does not wait for logs from offline nodes.
	if _, err := n.heartbeat(ctx, minimalHeartbeat); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	received := make(chan string, 1)
	go func() { received <- s.firstLogLine(ctx, app.Name) }()
	lease, err := n.waitForLease(ctx)
	if err != nil {
		return err
	}
	if lease.AppID != app.ID || lease.App != app.Name {
		return expected("a lease for the requested app", lease.AppID+" "+lease.App)
	}
	post := api.PostLogRequest{
		ID: lease.ID, Seq: lease.Seq + 1, InstanceID: "conformance", Service: serviceName, Replica: 1, End: true,
		Lines: []api.LogLine{{At: n.joined.ServerTime, Stream: "stdout", Line: "conformance was here"}},
	}
	if _, err := client.Call(ctx, n.Client, api.PostLog, post); err != nil {
		return expected("the log line to be accepted", summarize(err))
	}
	if line := <-received; !strings.Contains(line, "conformance was here") {
		return expected("the operator to receive the log line", fmt.Sprintf("%q", line))
	}
	post.ID = "log_conformance"
	_, err = client.Call(ctx, n.Client, api.PostLog, post)
	return expectCode("a log line with an unknown lease", err, api.NotFound)
}

// firstLogLine returns the first line of an app's log, or a description of the
// failure.
func (s *serverFixture) firstLogLine(ctx context.Context, app string) string {
	body, err := client.Stream(ctx, s.Operator, api.GetAppLogs,
		api.AppLogsRequest{App: app, Tail: "5"}, "application/x-ndjson")
	if err != nil {
		return err.Error()
	}
	defer body.Close()
	for lines := bufio.NewScanner(body); lines.Scan(); {
		if len(lines.Bytes()) > 0 {
			return lines.Text()
		}
	}
	return "no log lines"
}

// waitForLease waits until the server gives n a log lease.
func (n *node) waitForLease(ctx context.Context) (l api.LogLease, err error) {
	for etag := ""; ; {
		cursors, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{
			IfNoneMatch: etag, WaitS: int(api.MaxWait),
		})
		if err != nil && !errors.Is(err, client.ErrNotModified) {
			return l, expected("the logs cursor to change when an operator requests logs", err)
		}
		etag = cursors.Tag
		res, err := client.Call(ctx, n.Client, api.ListLogLeases, api.LogLeasesRequest{})
		if err != nil {
			return l, fmt.Errorf("logs: %w", err)
		}
		if len(res.Leases) > 0 {
			return res.Leases[0], nil
		}
	}
}

func (s *serverFixture) checkFileDownload(ctx context.Context, n *node) error {
	other, err := s.join(ctx)
	if err != nil {
		return err
	}
	content, file, err := s.upload(ctx)
	if err != nil {
		return err
	}
	app, err := n.createApp(ctx, api.Service{Archive: &api.Archive{FileID: file.ID}, Command: []string{"./run"}})
	if err != nil {
		return err
	}
	if _, _, err := n.deploy(ctx, app); err != nil {
		return err
	}
	path := strings.Replace(api.GetFile.Path, "{id}", file.ID, 1)
	full, err := sendRaw(ctx, n.Client, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	if full.StatusCode != http.StatusOK || !bytes.Equal(full.body, content) ||
		full.Header.Get("ETag") != api.FileETag(file.SHA256) {
		return expected("the uploaded content, with its hash as the ETag",
			fmt.Sprintf("%s, %d bytes, %s", full.Status, len(full.body), full.Header.Get("ETag")))
	}
	partial, err := sendRaw(ctx, n.Client, http.MethodGet, path, "",
		"Range", "bytes=100-", "If-Range", full.Header.Get("ETag"))
	if err != nil {
		return err
	}
	if partial.StatusCode != http.StatusPartialContent || !bytes.Equal(partial.body, content[100:]) {
		return expected("206 with the content from byte 100",
			fmt.Sprintf("%s, %d bytes", partial.Status, len(partial.body)))
	}
	denied, err := sendRaw(ctx, other.Client, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return expectCode("a file deployed only to another node", denied.apiError(), api.NotFound)
}

// upload uploads a new archive.
func (s *serverFixture) upload(ctx context.Context) (content []byte, f api.PutFileResponse, err error) {
	if content, err = randomArchive(); err != nil {
		return nil, f, err
	}
	f, err = client.Upload[api.PutFileResponse](context.WithoutCancel(ctx),
		s.Operator, api.PutFile, nil, bytes.NewReader(content), int64(len(content)))
	if err == nil {
		s.addCleanup(deleteFunc(s, api.DeleteFile, api.DeleteFileRequest{ID: f.ID}))
	}
	return content, f, err
}

// randomArchive returns an uncompressed tar archive of one file with unique
// content.
func randomArchive() ([]byte, error) {
	var buf bytes.Buffer
	w, name := tar.NewWriter(&buf), rand.Text()
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(name))}); err != nil {
		return nil, err
	}
	_, err := w.Write([]byte(name))
	err = errors.Join(err, w.Close())
	return buf.Bytes(), err
}

func (s *serverFixture) checkOperatorValidation(ctx context.Context) error {
	anonymous := client.New(s.Operator.Base, s.Operator.HTTP.Transport, http.Header{})
	_, err := client.Call(ctx, anonymous, api.ListNodes, api.ListNodesRequest{})
	if err := expectCode("a request without a token", err, api.OperatorTokenMissing); err != nil {
		return err
	}
	resp, err := sendRaw(ctx, s.Operator, http.MethodPost, api.CreateJoinToken.Path, `{"bogus": "conformance"}`)
	if err != nil {
		return err
	}
	return expectCode("an unknown field", resp.apiError(), api.Invalid)
}

func (s *serverFixture) checkIdempotencyKey(ctx context.Context, n *node) error {
	req := noopCommand(n.id)
	req.IdempotencyKey = s.uniqueName()
	first, err := operatorCall(ctx, s, api.SendCommand, req)
	if err != nil {
		return err
	}
	second, err := operatorCall(ctx, s, api.SendCommand, req)
	if err != nil || second.ID != first.ID {
		return expected("the command created by the first request", fmt.Sprintf("%q, %s", second.ID, summarize(err)))
	}
	req.ExpiresInS = 60
	_, err = operatorCall(ctx, s, api.SendCommand, req)
	return expectCode("a different request with the same key", err, api.IdempotencyKeyReused)
}
