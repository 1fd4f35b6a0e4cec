package server

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/contract"
)

// upload uploads a file through the operator API.
func (s *testServer) upload(body string, header http.Header) response {
	s.t.Helper()
	all := http.Header{"Authorization": {"Bearer " + s.token}, "Content-Type": {"application/gzip"}}
	for name, values := range header {
		all[name] = values
	}
	client := &http.Client{Transport: contract.New(s.t).Wrap(http.DefaultTransport)}
	return s.send(client, "PUT", s.operatorURL+"/api/v1/files", body, all)
}

func TestUpload(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	sum := sha256.Sum256([]byte("content"))
	digest := func(value string) http.Header { return http.Header{"Content-Digest": {value}} }
	var first, second api.File
	s.upload("content", digest("sha-512=:AAAA:, "+api.Digest(sum[:]))).decode(t, 201, &first)
	s.upload("content", nil).decode(t, 200, &second)
	if first != second || first.SHA256 != hex.EncodeToString(sum[:]) || first.SizeBytes != 7 {
		t.Errorf("uploads = %+v and %+v, want the same 7-byte file", first, second)
	}
	for value, want := range map[string]string{
		"sha-256=:AAAA:":                        "32 bytes",
		"sha-256=" + hex.EncodeToString(sum[:]): "32 bytes",
		api.Digest(make([]byte, 32)):            "digest mismatch",
	} {
		got := s.upload("content", digest(value))
		got.wantError(t, value, api.Invalid)
		if !strings.Contains(string(got.body), want) {
			t.Errorf("Content-Digest %s: got %s, want an error containing %q", value, got.body, want)
		}
	}
	s.upload("", nil).wantError(t, "an empty body", api.Invalid)
	s.upload("x", http.Header{"Content-Encoding": {"gzip"}}).wantError(t, "an encoded body", api.Invalid)
	s.upload("x", http.Header{"Content-Range": {"bytes 0-0/2"}}).wantError(t, "a partial upload", api.Invalid)
	s.asAdmin("PUT", "/api/v1/files?name=x", "x").wantError(t, "an unknown parameter", api.Invalid)
	s.asAdmin("PUT", "/api/v1/apps/web", `{"archive": {"file_id": "file_1"}, "command": ["x"], "node": "n"}`).
		wantError(t, "an app with an unknown file", api.NotFound)
	var page api.Page[api.File]
	s.asAdmin("GET", "/api/v1/files", "").decode(t, 200, &page)
	if len(page.Items) != 1 || page.Items[0] != first {
		t.Errorf("files = %+v, want only the uploaded file", page)
	}
	s.asAdmin("DELETE", "/api/v1/files/"+first.ID, "").decode(t, 200, &second)
	s.asAdmin("DELETE", "/api/v1/files/"+first.ID, "").wantError(t, "a second removal", api.NotFound)
	if remaining, err := os.ReadDir(filepath.Join(s.cfg.DataDir, "files")); err != nil || len(remaining) != 0 {
		t.Errorf("upload directory = %v, %v; want empty", remaining, err)
	}
}

// An oversized upload is rejected before its body is sent, and a truncated
// upload leaves no file behind.
func TestUploadBodyFraming(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	rawUpload := func(head, body string) string {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.operatorURL, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "PUT /api/v1/files HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\n"+
			"Connection: close\r\n%s\r\n\r\n%s", s.token, head, body)
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		resp, err := io.ReadAll(conn)
		if err != nil {
			t.Fatal(err)
		}
		return string(resp)
	}
	got := rawUpload(fmt.Sprintf("Content-Length: %d\r\nExpect: 100-continue", api.MaxFileBytes+1), "")
	if !strings.HasPrefix(got, "HTTP/1.1 413 ") || !strings.Contains(got, "too_large") {
		t.Errorf("oversized upload: got %s, want 413", got)
	}
	rawUpload("Content-Length: 10", "123")
	if got := rawUpload("Transfer-Encoding: chunked", "3\r\nabc\r\n0\r\n\r\n"); !strings.HasPrefix(got, "HTTP/1.1 201 ") {
		t.Errorf("chunked upload: got %s, want 201", got)
	}
	if remaining, err := os.ReadDir(filepath.Join(s.cfg.DataDir, "files")); err != nil || len(remaining) != 1 {
		t.Errorf("upload directory = %v, %v; want one file", remaining, err)
	}
}

// pathWithID returns the path of e with its {id} parameter filled in.
func pathWithID(e api.RawEndpoint, id string) string { return strings.Replace(e.Path, "{id}", id, 1) }

// deployFile uploads content and deploys it to a new node. It returns a
// function that requests the file as that node, and the file's ETag.
func deployFile(
	t *testing.T, s *testServer, content string,
) (request func(method string, header ...string) response, etag string) {
	t.Helper()
	var file api.File
	s.upload(content, nil).decode(t, 201, &file)
	_, certificate := s.join("web")
	s.asAdmin("PUT", "/api/v1/apps/shop",
		`{"archive": {"file_id": "`+file.ID+`"}, "command": ["x"], "node": "web"}`).decode(t, 201, &api.App{})
	s.asAdmin("POST", "/api/v1/apps/shop/deployments", `{}`).decode(t, 201, &api.DeployAppResponse{})
	node := s.client(http2, certificate)
	node.Transport = contract.New(t).Wrap(node.Transport)
	_, other := s.join("other")
	s.send(s.client(http2, other), "GET", s.agentURL+pathWithID(api.GetFile, file.ID), "", nil).
		wantError(t, "another node", api.NotFound)
	s.send(node, "GET", s.agentURL+pathWithID(api.HeadFile, "file_1"), "", nil).wantError(t, "no file", api.NotFound)
	plain := s.client(http2, certificate)
	return func(method string, header ...string) response {
		client := node
		if method == "POST" { // not in the OpenAPI document, so skip contract validation
			client = plain
		}
		all := http.Header{}
		for i := 0; i < len(header); i += 2 {
			all.Set(header[i], header[i+1])
		}
		return s.send(client, method, s.agentURL+pathWithID(api.GetFile, file.ID), "", all)
	}, api.FileETag(file.SHA256)
}

// Range and conditional requests follow RFC 9110.
func TestDownload(t *testing.T) {
	t.Parallel()
	request, etag := deployFile(t, startServer(t, Config{}), "0123456789")
	weak, other := "W/"+etag, api.FileETag(strings.Repeat("0", 64))
	for _, tt := range []struct {
		header       []string
		status       int
		body         string
		contentRange string
	}{
		{nil, 200, "0123456789", ""},
		{[]string{"Range", "bytes=0-"}, 206, "0123456789", "bytes 0-9/10"},
		{[]string{"Range", "bytes=4-"}, 206, "456789", "bytes 4-9/10"},
		{[]string{"Range", "bytes=9-"}, 206, "9", "bytes 9-9/10"},
		{[]string{"Range", "bytes=2-4"}, 206, "234", "bytes 2-4/10"},
		{[]string{"Range", "bytes=2-99"}, 206, "23456789", "bytes 2-9/10"},
		{[]string{"Range", "bytes=-5"}, 206, "56789", "bytes 5-9/10"},
		{[]string{"Range", "bytes=-99"}, 206, "0123456789", "bytes 0-9/10"},
		{[]string{"Range", "bytes=2-99999999999999999999999"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=-0"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=10-"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=10-10"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=99999999999999999999999-"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=5-2"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=abc"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=-"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=1"}, 416, "", "bytes */10"},
		{[]string{"Range", "bytes=+1-2"}, 206, "12", "bytes 1-2/10"},
		{[]string{"If-Match", other}, 200, "0123456789", ""},
		{[]string{"Range", "lines=1-2"}, 200, "0123456789", ""},
		{[]string{"Range", "bytes=0-0,2-3"}, 200, "0123456789", ""},
		{[]string{"Range", "bytes=4-", "If-Range", etag}, 206, "456789", "bytes 4-9/10"},
		{[]string{"Range", "bytes=4-", "If-Range", other}, 200, "0123456789", ""},
		{[]string{"Range", "bytes=4-", "If-Range", weak}, 200, "0123456789", ""},
		{[]string{"Range", "bytes=99-", "If-Range", other}, 200, "0123456789", ""},
		{[]string{"Range", "bytes=4-", "If-Range", "Mon, 30 Nov 2026 12:00:00 GMT"}, 200, "0123456789", ""},
		{[]string{"If-None-Match", etag}, 304, "", ""},
		{[]string{"If-None-Match", other + ", " + weak}, 304, "", ""},
		{[]string{"If-None-Match", "*"}, 304, "", ""},
		{[]string{"If-None-Match", other, "Range", "bytes=4-5"}, 206, "45", "bytes 4-5/10"},
		{[]string{"Accept-Encoding", "gzip, br"}, 200, "0123456789", ""},
	} {
		got := request("GET", tt.header...)
		if got.StatusCode != tt.status || got.Header.Get("Content-Range") != tt.contentRange ||
			got.Header.Get("Content-Encoding") != "" {
			t.Errorf("GET with %q = %d, %v; want %d, Content-Range %q",
				tt.header, got.StatusCode, got.Header, tt.status, tt.contentRange)
		}
		if tt.status == 416 {
			got.wantError(t, tt.header[1], api.RangeUnsatisfiable)
		} else if string(got.body) != tt.body || got.Header.Get("ETag") != etag ||
			got.Header.Get("Accept-Ranges") != "bytes" {
			t.Errorf("GET with %q = %q, %v; want %q with ETag and Accept-Ranges", tt.header, got.body, got.Header, tt.body)
		}
	}
	for _, header := range [][]string{nil, {"Range", "bytes=4-"}, {"Range", "bytes=99-"}} {
		got := request("HEAD", header...)
		if got.StatusCode != 200 || len(got.body) != 0 || got.ContentLength != 10 || got.Header.Get("ETag") != etag {
			t.Errorf("HEAD with %q = %d, %v; want 200 and the full length", header, got.StatusCode, got.Header)
		}
	}
	if got := request("HEAD", "If-None-Match", etag); got.StatusCode != 304 {
		t.Errorf("HEAD with a matching ETag = %d, want 304", got.StatusCode)
	}
	got := request("POST")
	got.wantError(t, "unsupported method", api.MethodNotAllowed)
	if got.Header.Get("Allow") != "GET, HEAD" {
		t.Errorf("headers = %v, want Allow: GET, HEAD", got.Header)
	}
}

func TestDownloadLargeFile(t *testing.T) {
	t.Parallel()
	content := string(bytes.Repeat([]byte("0123456789abcdef"), 1<<18))
	request, _ := deployFile(t, startServer(t, Config{}), content)
	if got := request("GET"); string(got.body) != content {
		t.Errorf("content mismatch: got %d bytes, want %d", len(got.body), len(content))
	}
	if got := request("GET", "Range", "bytes=4000000-"); string(got.body) != content[4000000:] {
		t.Errorf("range content mismatch: got %d bytes", len(got.body))
	}
}
