package file

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// faultySource serves data over an unreliable network.
type faultySource struct {
	data     []byte
	chunk    int // if positive, the connection resets after this many bytes
	failures int // number of initial requests that fail with err
	err      error
	offsets  []int64 // start offset of each request
}

func (s *faultySource) Open(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
	if s.offsets = append(s.offsets, offset); len(s.offsets) <= s.failures {
		return nil, s.err
	}
	rest := s.data[offset:]
	if s.chunk == 0 || len(rest) <= s.chunk {
		return io.NopCloser(bytes.NewReader(rest)), nil
	}
	reset := iotest.ErrReader(errors.New("connection reset"))
	return io.NopCloser(io.MultiReader(bytes.NewReader(rest[:s.chunk]), reset)), nil
}

func archiveOf(data []byte) api.Archive {
	return api.Archive{FileID: "file_1", SHA256: fmt.Sprintf("%x", sha256.Sum256(data)), SizeBytes: int64(len(data))}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectContent(t *testing.T, c *Cache, a api.Archive, key string) {
	t.Helper()
	r, err := c.Open("web", a, key)
	must(t, err)
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, content) {
		t.Errorf("read %d bytes, %v; want the original content", len(got), err)
	}
}

func TestFetch(t *testing.T) {
	offline, deleted := errors.New("no route to host"), api.Errorf(api.NotFound, "no such file")
	for name, c := range map[string]struct {
		source     faultySource
		extraBytes int64
		wantErr    string
	}{
		"connection resets": {source: faultySource{data: content, chunk: len(content) / 3}},
		"brief outage":      {source: faultySource{data: content, failures: 4, err: offline}},
		"trailing data":     {source: faultySource{data: append(slices.Clone(content), "more"...)}},
		"deleted":           {source: faultySource{failures: 1, err: deleted}, wantErr: "no such file"},
		"long outage":       {source: faultySource{failures: 99, err: offline}, wantErr: "no route to host"},
		"truncated":         {source: faultySource{data: content[:1000]}, wantErr: "truncated (got 1000 bytes"},
		"modified":          {source: faultySource{data: make([]byte, len(content))}, wantErr: "checksum mismatch"},
		"too large":         {extraBytes: 1 << 60, wantErr: "not enough disk space"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				cache, a := NewCache(t.TempDir(), &c.source), archiveOf(content)
				a.SizeBytes += c.extraBytes
				err := cache.Fetch(ctx, "web", a)
				if c.wantErr == "" {
					must(t, err)
					expectContent(t, cache, a, "")
					return
				}
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Errorf("Fetch() = %v, want %q", err, c.wantErr)
				}
				if left := durabletest.Files(t, cache.dir); ctx.Err() == nil && len(left) != 0 {
					t.Errorf("%d files remain after a permanent failure", len(left))
				}
			})
		})
	}
}

func TestFetchResumesAfterRestart(t *testing.T) {
	for damaged, want := range map[bool][]int64{false: {1000}, true: {1000, 0}} {
		synctest.Test(t, func(t *testing.T) {
			dir, a := t.TempDir(), archiveOf(content)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			err := NewCache(dir, &faultySource{data: content, chunk: 1000}).Fetch(ctx, "web", a)
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("Fetch() = %v, want a timeout", err)
			}
			if damaged {
				must(t, os.WriteFile(filepath.Join(dir, "web", a.SHA256+partialSuffix), make([]byte, 1000), 0))
			}
			source := &faultySource{data: content}
			for range 2 { // the second call makes no request
				must(t, NewCache(dir, source).Fetch(t.Context(), "web", a))
			}
			if !slices.Equal(source.offsets, want) {
				t.Errorf("requested offsets %v, want %v", source.offsets, want)
			}
		})
	}
}

func TestFetchRepairsCorruptArchive(t *testing.T) {
	cache, a := NewCache(t.TempDir(), &faultySource{data: content}), archiveOf(content)
	must(t, cache.Fetch(t.Context(), "web", a))
	for name, corrupt := range durabletest.Corruptions {
		path := filepath.Join(cache.dir, "web", a.SHA256)
		corrupt(t, path)
		if data, _ := os.ReadFile(path); !bytes.Equal(data, content) { // some corruptions only change permissions
			if _, err := cache.Open("web", a, ""); err == nil {
				t.Errorf("%s: Open() succeeded", name)
			}
		}
		must(t, cache.Fetch(t.Context(), "web", a))
		expectContent(t, cache, a, "")
	}
}

func TestOpenDecrypts(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	must(t, err)
	wrongKey, err := age.GenerateX25519Identity()
	must(t, err)
	r, err := age.EncryptReader(bytes.NewReader(content), key.Recipient())
	must(t, err)
	ciphertext, err := io.ReadAll(r)
	must(t, err)
	cache, a := NewCache(t.TempDir(), &faultySource{data: ciphertext}), archiveOf(ciphertext)
	must(t, cache.Fetch(t.Context(), "web", a))
	expectContent(t, cache, a, key.String())
	if _, err := cache.Open("web", a, wrongKey.String()); err == nil {
		t.Error("Open() succeeded with the wrong key")
	}
}

func TestPrune(t *testing.T) {
	cache := NewCache(t.TempDir(), &faultySource{data: content})
	current, old := archiveOf(content), archiveOf(content[:10])
	must(t, cache.Fetch(t.Context(), "web", current))
	must(t, cache.Fetch(t.Context(), "web", old))
	must(t, cache.Prune("web", []api.Archive{current}))
	must(t, cache.Prune("other", nil))
	if cache.Prune("", nil) == nil {
		t.Error("Prune() accepted an empty app name")
	}
	expectContent(t, cache, current, "")
	if _, err := cache.Open("web", old, ""); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Open(pruned archive) = %v, want ErrNotExist", err)
	}
}
