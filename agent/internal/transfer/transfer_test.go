package transfer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient/clienttest"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/agechunk"
)

// content has two full chunks and a short one.
var content = bytes.Repeat([]byte("row data"), api.TransferChunkBytes/4+1)

func digestOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

func newKey(t *testing.T) agechunk.Key {
	t.Helper()
	key, err := agechunk.GenerateKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func encrypt(t *testing.T, key agechunk.Key, plaintext []byte) (file []byte, d api.Download) {
	t.Helper()
	for chunk := range slices.Chunk(plaintext, api.TransferChunkBytes) {
		encrypted, err := agechunk.Encrypt(key.Recipient().String(), chunk)
		if err != nil {
			t.Fatal(err)
		}
		file = append(file, encrypted...)
	}
	return file, api.Download{TransferID: "xfer_1", SHA256: digestOf(file), SizeBytes: int64(len(file))}
}

func serve(w http.ResponseWriter, r *http.Request, d api.Download, file []byte) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("ETag", api.FileETag(d.SHA256))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(file))
}

func wantContent(t *testing.T, c *Client, d api.Download, key agechunk.Key) {
	t.Helper()
	r, err := c.Download(t.Context(), d, key.String())
	if err != nil {
		t.Errorf("Download() = %v", err)
		return
	}
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, content) {
		t.Errorf("downloaded %d bytes, %v; want the content", len(got), err)
	}
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	if entries, err := os.ReadDir(dir); len(entries) > 0 || err != nil {
		t.Errorf("spool directory contains %v, %v; want nothing", entries, err)
	}
}

func TestDownloadResumesAfterRestart(t *testing.T) {
	key, dir := newKey(t), t.TempDir()
	file, d := encrypt(t, key, content)
	var stop context.CancelFunc
	var ranges []string
	clienttest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if ranges = append(ranges, r.Header.Get("Range")); len(ranges) == 2 {
			stop()
			return
		}
		serve(w, r, d, file)
	}, func(t *testing.T, c *serverclient.Client) {
		var ctx context.Context
		ctx, stop = context.WithCancel(t.Context())
		defer stop()
		if _, err := New(dir, c).Download(ctx, d, key.String()); !errors.Is(err, context.Canceled) {
			t.Fatalf("Download() = %v, want it canceled", err)
		}
		wantContent(t, New(dir, c), d, key)
	})
	want := []string{"bytes=0-917911", "bytes=917912-1835823", "bytes=917912-1835823", "bytes=1835824-1836031"}
	if !slices.Equal(ranges, want) {
		t.Errorf("requested %q, want %q", ranges, want)
	}
	wantEmpty(t, dir)
}

func TestConcurrentDownloadsOfOneTransfer(t *testing.T) {
	key, dir := newKey(t), t.TempDir()
	file, d := encrypt(t, key, content)
	clienttest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Second)
		serve(w, r, d, file)
	}, func(t *testing.T, serverClient *serverclient.Client) {
		c := New(dir, serverClient)
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() { wantContent(t, c, d, key) })
		}
		wg.Wait()
	})
	wantEmpty(t, dir)
}

// A proxy can see the public key, so it can forge a file that decrypts.
func TestDownloadRejectsSubstitutedContent(t *testing.T) {
	key, dir := newKey(t), t.TempDir()
	_, d := encrypt(t, key, content)
	forged, _ := encrypt(t, key, bytes.ToUpper(content))
	clienttest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		serve(w, r, d, forged)
	}, func(t *testing.T, c *serverclient.Client) {
		if _, err := New(dir, c).Download(t.Context(), d, key.String()); !errors.Is(err, client.ErrDigestMismatch) {
			t.Errorf("Download() = %v, want a digest mismatch", err)
		}
	})
	wantEmpty(t, dir)
}

func TestUploadIsEncryptedAndResumes(t *testing.T) {
	key := newKey(t)
	stored, complete := slices.Clone(content[:api.TransferChunkBytes]), false // from an earlier process
	var queries []string
	clienttest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			body, _ := io.ReadAll(r.Body)
			chunk, err := key.Decrypt(body)
			if err != nil || len(body) >= 1_000_000 || bytes.Contains(body, []byte("row data")) {
				t.Errorf("body of %d bytes is not a small encrypted chunk: %v", len(body), err)
			}
			stored, complete = append(stored, chunk...), r.URL.Query().Has("complete")
			queries = append(queries, r.URL.RawQuery)
			panic(http.ErrAbortHandler) // lose the response
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(api.Transfer{
			SizeBytes: int64(len(stored)), Complete: complete, SHA256: digestOf(stored),
		})
	}, func(t *testing.T, c *serverclient.Client) {
		u := api.Upload{TransferID: "xfer_1", Recipient: key.Recipient().String()}
		if err := New(t.TempDir(), c).Upload(t.Context(), u, bytes.NewReader(content)); err != nil {
			t.Errorf("Upload() = %v", err)
		}
	})
	if got, want := strings.Join(queries, " "), "offset=917504 complete=true&offset=1835008"; got != want {
		t.Errorf("sent chunks %q, want %q", got, want)
	}
}
