package server

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/agechunk"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

// dump is a fake database dump that spans one full transfer chunk and a short one.
var dump = strings.Repeat("row data;", api.TransferChunkBytes/9+100)

func (s *testServer) update(fn func(*store.Tx) error) {
	s.t.Helper()
	if err := s.store.Update(s.t.Context(), fn); err != nil {
		s.t.Fatal(err)
	}
}

// createUpload creates a transfer to which the node may upload one file.
func (s *testServer) createUpload(purpose transfer.Purpose, nodeID string) (u api.Upload) {
	s.t.Helper()
	s.update(func(tx *store.Tx) (err error) {
		u, err = s.svc.Transfers.Expect(tx, transfer.Expected{
			Purpose: purpose, NodeID: nodeID, FileName: "orders.dump",
		})
		return err
	})
	return u
}

func encryptChunk(t *testing.T, u api.Upload, chunk string) string {
	t.Helper()
	ciphertext, err := agechunk.Encrypt(u.Recipient, []byte(chunk))
	if err != nil {
		t.Fatal(err)
	}
	return string(ciphertext)
}

// receiveDump stores dump as if a node had uploaded it, and returns the transfer ID.
func (s *testServer) receiveDump(purpose transfer.Purpose) string {
	s.t.Helper()
	u, ctx := s.createUpload(purpose, "node_1"), auth.WithCaller(s.t.Context(), auth.Caller{Node: "node_1"})
	for i, chunk := range []string{dump[:api.TransferChunkBytes], dump[api.TransferChunkBytes:]} {
		req := api.PutTransferRequest{ID: u.TransferID, Offset: int64(i) * api.TransferChunkBytes, Complete: i == 1}
		if _, err := s.svc.Transfers.PutChunk(ctx, req, strings.NewReader(encryptChunk(s.t, u, chunk))); err != nil {
			s.t.Fatal(err)
		}
	}
	return u.TransferID
}

func (m *mutationChecker) checkTransferRoutes() {
	id := m.checkRoute("POST", "/transfers", "", `{}`).ID
	m.wantAudited("PUT "+api.PutTransferContent.Path, func() response {
		return m.asAdmin("PUT", "/api/v1/transfers/"+id+"/content?complete=true", dump)
	})
	m.checkRoute("DELETE", "/transfers/{id}", id, "")
}

func TestExportRanges(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	id, size := s.receiveDump(transfer.Export), len(dump)
	path := "/api/v1/transfers/" + id + "/content"
	etag := api.FileETag(fmt.Sprintf("%x", sha256.Sum256([]byte(dump))))
	lastSeq := int64(countRows(t, s.store, "audit"))
	for _, tt := range []struct {
		header []string
		status int
		body   string
	}{
		{nil, 200, dump},
		{[]string{"Range", "bytes=0-"}, 206, dump},
		{[]string{"Range", "bytes=-5"}, 206, dump[size-5:]},
		{[]string{"Range", "bytes=917500-917510"}, 206, dump[917500:917511]},
		{[]string{"Range", "bytes=5-9223372036854775807"}, 206, dump[5:]},
		{[]string{"Range", "bytes=0-0,2-3"}, 200, dump},
		{[]string{"Range", "bytes=5-2"}, 416, ""},
		{[]string{"Range", "bytes=-0"}, 416, ""},
		{[]string{"Range", "bytes=abc"}, 416, ""},
		{[]string{"Range", fmt.Sprintf("bytes=%d-", size)}, 416, ""},
		{[]string{"Range", "bytes=99999999999999999999-"}, 416, ""},
		{[]string{"Range", "bytes=5-", "If-Range", etag}, 206, dump[5:]},
		{[]string{"Range", "bytes=5-", "If-Range", "W/" + etag}, 200, dump},
		{[]string{"Range", "bytes=5-", "If-Range", `"sha256:00"`}, 200, dump},
		{[]string{"If-None-Match", etag}, 304, ""},
	} {
		header := http.Header{"Authorization": {"Bearer " + s.token}}
		for i := 0; i < len(tt.header); i += 2 {
			header.Set(tt.header[i], tt.header[i+1])
		}
		got := s.send(http.DefaultClient, "GET", s.operatorURL+path, "", header)
		switch h := got.Header; {
		case got.StatusCode != tt.status:
			t.Errorf("%q: status %d, want %d", tt.header, got.StatusCode, tt.status)
		case tt.status == 416:
			if h.Get("Content-Range") != fmt.Sprint("bytes */", size) {
				t.Errorf("%q: Content-Range = %q, want the size", tt.header, h.Get("Content-Range"))
			}
		case string(got.body) != tt.body || h.Get("ETag") != etag ||
			h.Get("Content-Disposition") != "attachment; filename=orders.dump":
			t.Errorf("%q: got %d bytes and %v, want %d bytes", tt.header, len(got.body), h, len(tt.body))
		}
	}
	var downloads []string
	for _, e := range s.auditAfter(lastSeq) {
		if e.Outcome == api.AuditOK {
			downloads = append(downloads, e.Operation+" "+e.Target)
		}
	}
	if len(downloads) != 1 || downloads[0] != "GET "+api.GetTransferContent.Path+" "+id {
		t.Errorf("audit entries = %q, want one for the download", downloads)
	}
	if got := s.scrape().values[`beckon_transfer_bytes{location="staging"}`]; got != float64(size) {
		t.Errorf("beckon_transfer_bytes = %v, want %d", got, size)
	}

	if err := os.Remove(filepath.Join(s.cfg.DataDir, "transfers", id)); err != nil {
		t.Fatal(err)
	}
	s.asAdmin("GET", path, "").wantError(t, "missing content", api.NotFound)
}

// limitingTransport is a proxy that rejects bodies over 1 MB in either direction
// and loses the response to every second request for content.
type limitingTransport struct{ requests int }

func (l *limitingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil || !strings.HasSuffix(r.URL.Path, "/content") {
		return resp, err
	}
	if l.requests++; l.requests%2 == 0 || max(r.ContentLength, resp.ContentLength) > 1_000_000 {
		resp.Body.Close()
		return nil, errors.New("connection reset")
	}
	return resp, nil
}

func TestOperatorTransfersSurviveLostResponses(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	c := client.New(s.operatorURL, &limitingTransport{}, http.Header{"Authorization": {"Bearer " + s.token}})
	large := strings.Repeat(dump, 3)
	uploaded, err := client.UploadTransfer(t.Context(), c, strings.NewReader(large), nil)
	if err != nil || !uploaded.Complete || uploaded.SizeBytes != int64(len(large)) {
		t.Errorf("UploadTransfer() = %+v, %v; want %d bytes", uploaded, err, len(large))
	}
	if _, err := client.UploadTransfer(t.Context(), c, strings.NewReader(""), nil); !errors.Is(err, api.Invalid) {
		t.Errorf("UploadTransfer() of an empty file = %v, want invalid", err)
	}
	if n := countRows(t, s.store, "transfers WHERE NOT deleted"); n != 1 {
		t.Errorf("%d transfers remain, want the failed one deleted", n)
	}
	var out bytes.Buffer
	if _, err := client.DownloadTransfer(t.Context(), c, s.receiveDump(transfer.Export), &out, nil); out.String() != dump {
		t.Errorf("DownloadTransfer() wrote %d bytes, %v; want the dump", out.Len(), err)
	}
}

// A TLS-intercepting proxy knows the public key of an upload, but can neither
// replace a chunk nor end the upload early.
func TestSignedUploadCannotBeAltered(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{AllowSigned: true})
	nodeID, certificate := s.join("one")
	proxy, u := s.client(http1, nil), s.createUpload(transfer.Copy, nodeID)
	path, _ := api.PutUploadChunk.Encode(api.PutTransferRequest{ID: u.TransferID})
	chunk := dump[:api.TransferChunkBytes]
	req := s.sign(certificate, "PUT", path, encryptChunk(t, u, chunk))
	replaced, ended := req, req
	replaced.body, ended.target = encryptChunk(t, u, strings.ToUpper(chunk)), path+"?complete=true"
	for what, altered := range map[string]capturedRequest{"replaced": replaced, "ended": ended} {
		got, _ := s.sendAndVerifySignature(proxy, altered)
		got.wantError(t, what, api.SignatureInvalid)
	}
	last := s.sign(certificate, "PUT", path+"?offset=917504&complete=true", encryptChunk(t, u, ""))
	for _, req := range []capturedRequest{req, last} {
		if got, signed := s.sendAndVerifySignature(proxy, req); got.StatusCode != 200 || !signed {
			t.Fatalf("PUT %s = %d %s (signed: %v)", req.target, got.StatusCode, got.body, signed)
		}
	}

	var keyText string
	s.update(func(tx *store.Tx) (err error) {
		keyText, err = s.svc.Transfers.Grant(tx, u.TransferID, nodeID)
		return err
	})
	key, err := agechunk.ParseKey(keyText)
	if err != nil {
		t.Fatal(err)
	}
	path, _ = api.GetDownload.Encode(api.GetFileRequest{ID: u.TransferID})
	got, _ := s.sendAndVerifySignature(proxy, s.sign(certificate, "GET", path, ""))
	plaintext, err := io.ReadAll(key.NewReader(bytes.NewReader(got.body), int64(len(got.body))))
	if string(plaintext) != chunk || bytes.Contains(got.body, []byte("row data")) {
		t.Errorf("download decrypts to %d bytes, %v; want the encrypted chunk", len(plaintext), err)
	}
}
