// Package transfer uploads and downloads encrypted dumps and backups. See
// PROTOCOL.md, "Transfers".
package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/agechunk"
)

// retryFor is how long a transfer may make no progress before its command fails.
const retryFor = 10 * time.Minute

// Client transfers files to and from the server. It is safe for concurrent use.
type Client struct {
	dir    string
	client *serverclient.Client

	mu     sync.Mutex
	active map[string]chan struct{} // by transfer ID; closed when the download ends
}

// New returns a Client that spools downloads in dir, which is created on first
// use. It deletes partial downloads that are too old to be resumed.
func New(dir string, serverClient *serverclient.Client) *Client {
	c := &Client{dir: dir, client: serverClient, active: map[string]chan struct{}{}}
	c.prune()
	return c
}

// prune deletes partial downloads that are too old to be resumed. It ignores errors,
// because leftover files only waste space.
func (c *Client) prune() {
	entries, _ := os.ReadDir(c.dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > api.TransferTTL {
			_ = os.RemoveAll(filepath.Join(c.dir, entry.Name()))
		}
	}
}

// Upload encrypts and sends a file. If an earlier process sent part of the same
// file, it sends only the rest.
func (c *Client) Upload(ctx context.Context, u api.Upload, plaintext io.Reader) error {
	if _, err := agechunk.Encrypt(u.Recipient, nil); err != nil {
		return api.Errorf(api.Invalid, "recipient: %v", err)
	}
	_, err := client.SendChunks(ctx, upload{c, u}, plaintext, client.TransferOptions{RetryFor: retryFor})
	return err
}

// upload implements [client.ChunkTarget].
type upload struct {
	*Client
	to api.Upload
}

func (u upload) Status(ctx context.Context) (api.Transfer, error) {
	return serverclient.Call(ctx, u.client, api.GetUpload, api.TransferRequest{ID: u.to.TransferID}, 0)
}

func (u upload) Put(ctx context.Context, offset int64, chunk []byte, last bool) (api.Transfer, error) {
	ciphertext, err := agechunk.Encrypt(u.to.Recipient, chunk)
	if err != nil {
		return api.Transfer{}, err
	}
	u.client.ThrottleChunk(ctx)
	params := api.PutTransferRequest{ID: u.to.TransferID, Offset: offset, Complete: last}
	return serverclient.Put[api.Transfer](ctx, u.client, api.PutUploadChunk, params, ciphertext)
}

// Download returns the decrypted content of a file, after spooling all of its
// ciphertext to disk and verifying it. The space is freed when the caller closes
// the reader. If the agent stops first, the next call resumes the download.
//
// The caller must have validated d, whose ID becomes a file name.
func (c *Client) Download(ctx context.Context, d api.Download, key string) (io.ReadCloser, error) {
	parsedKey, err := agechunk.ParseKey(key)
	if err != nil {
		return nil, err
	}
	unlock, err := c.lock(ctx, d.TransferID)
	if err != nil {
		return nil, err
	}
	defer unlock()
	c.prune()
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(c.dir, d.TransferID), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	err = c.spool(ctx, d, f)
	if err == nil || !errors.Is(ctx.Err(), context.Canceled) {
		_ = os.Remove(f.Name()) // f remains readable; if this fails, prune deletes the file later
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("download from the server: %w", err), f.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{parsedKey.NewReader(f, d.SizeBytes), f}, nil
}

func (c *Client) spool(ctx context.Context, d api.Download, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if _, err := disk.Available(c.dir, d.SizeBytes-info.Size()); err != nil {
		return err
	}
	path, _ := api.GetDownload.Encode(api.GetFileRequest{ID: d.TransferID})
	return client.Download{
		Source: download{c}, Path: path, SHA256: d.SHA256, Size: d.SizeBytes, RangeSize: agechunk.Size,
		TransferOptions: client.TransferOptions{RetryFor: retryFor},
	}.ToFile(ctx, f)
}

// download implements [client.Getter].
type download struct{ *Client }

func (d download) Get(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	d.client.ThrottleChunk(ctx)
	return d.client.Get(ctx, path, header)
}

// lock serializes downloads of the same transfer, such as a restore and a
// verification, because they would share a spool file.
func (c *Client) lock(ctx context.Context, id string) (unlock func(), err error) {
	for {
		c.mu.Lock()
		done, busy := c.active[id]
		if !busy {
			done = make(chan struct{})
			c.active[id] = done
		}
		c.mu.Unlock()
		if !busy {
			return func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				delete(c.active, id)
				close(done)
			}, nil
		}
		select {
		case <-done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
