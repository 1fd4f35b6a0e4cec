package blob

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/s3server"
)

func put(t *testing.T, b Bucket, name, content string) {
	t.Helper()
	if err := b.Put(t.Context(), name, strings.NewReader(content), int64(len(content))); err != nil {
		t.Fatalf("Put(%s) = %v", name, err)
	}
}

func namesAndSizes(objects []Object) string {
	var all []string
	for _, o := range objects {
		all = append(all, fmt.Sprintf("%s:%d", o.Name, o.Size))
	}
	return strings.Join(all, " ")
}

func testOpen(t *testing.T, b Bucket) {
	ctx := t.Context()
	put(t, b, "a/b/1", "0123456789")
	content, size, err := b.Open(ctx, "a/b/1")
	if size != 10 || err != nil {
		t.Fatalf("Open() = size %d, %v; want 10", size, err)
	}
	if err := errors.Join(iotest.TestReader(content, []byte("0123456789")), content.Close()); err != nil {
		t.Error(err)
	}
	if got, err := b.Sub("a").List(ctx, ""); namesAndSizes(got) != "b/1:10" || err != nil {
		t.Errorf("List() = %v, %v; want b/1", got, err)
	}
	if err := errors.Join(b.Touch(ctx, "a/b/1", time.Now()), b.Check(ctx), b.DeleteAll(ctx, "a")); err != nil {
		t.Error(err)
	}
	_, _, openErr := b.Open(ctx, "a/b/1")
	_, statErr := b.Stat(ctx, "a/b/1")
	for i, err := range []error{openErr, statErr, b.Touch(ctx, "a/b/1", time.Now())} {
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("request %d for a deleted object = %v, want ErrCorrupt", i, err)
		}
	}
}

func testStaging(t *testing.T, b Bucket) {
	ctx := t.Context()
	write := func(offset int64, content string, readErr error) {
		t.Helper()
		r := io.MultiReader(strings.NewReader(content), iotest.ErrReader(cmp.Or(readErr, io.EOF)))
		if n, err := b.WriteStaged(ctx, "f", offset, r); n != int64(len(content)) || !errors.Is(err, readErr) {
			t.Fatalf("WriteStaged(%d, %q) = %d, %v", offset, content, n, err)
		}
	}
	write(0, "012", io.ErrUnexpectedEOF)
	write(3, "unrecorded", nil)
	write(3, "345", nil)
	write(6, "6", nil)
	if got, err := ReadStaged(ctx, b, "f", 3, 4); string(got) != "3456" {
		t.Errorf("ReadStaged() = %q, %v; want 3456", got, err)
	}
	if _, err := ReadStaged(ctx, b, "f", 3, 5); !errors.Is(err, ErrCorrupt) {
		t.Errorf("ReadStaged() past the end = %v, want ErrCorrupt", err)
	}
	staged, err := b.GetStaged(ctx, "f", 0, 7)
	if err == nil {
		err = errors.Join(b.Put(ctx, "object", staged, 7), staged.Close())
	}
	write(0, "new", nil) // must not change the object
	if err := errors.Join(err, b.DeleteAll(ctx, "f")); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadObject(ctx, b, "object", 100); string(got) != "0123456" {
		t.Errorf("ReadObject() = %q, %v; want 0123456", got, err)
	}
	if got, err := b.List(ctx, ""); namesAndSizes(got) != "object:7" {
		t.Errorf("List() = %v, %v; want only the object", got, err)
	}
}

func testBucket(t *testing.T, b Bucket) {
	testOpen(t, b.Sub("open"))
	testStaging(t, b.Sub("staging"))
	ctx := t.Context()
	if got, err := b.List(ctx, "a"); len(got) > 0 || err != nil {
		t.Errorf("List() = %v, %v; want nothing", got, err)
	}
	put(t, b, "a/2", "old")
	put(t, b, "a/2", "0123456789")
	put(t, b, "a/1", "x")
	put(t, b, "ab/3", "x")
	if err := b.Put(ctx, "a/2", strings.NewReader("short"), 10); err == nil {
		t.Error("Put() of truncated content succeeded")
	}
	if got, err := b.List(ctx, "a"); namesAndSizes(got) != "a/1:1 a/2:10" || err != nil {
		t.Errorf("List() = %v, %v; want a/1 and a/2", got, err)
	}
	for _, tt := range []struct {
		name           string
		offset, length int64
		want           string
		wantErr        error
	}{
		{"a/2", 0, 1, "0", nil},
		{"a/2", 7, 3, "789", nil},
		{"a/2", 7, 4, "", ErrCorrupt},
		{"a/2", 10, 1, "", ErrCorrupt},
		{"a/9", 0, 1, "", ErrCorrupt},
	} {
		got, err := ReadRange(ctx, b, tt.name, tt.offset, tt.length)
		if string(got) != tt.want || !errors.Is(err, tt.wantErr) {
			t.Errorf("ReadRange(%+v) = %q, %v", tt, got, err)
		}
	}
	if err := errors.Join(b.Delete(ctx, "a/2"), b.Delete(ctx, "a/2")); err != nil {
		t.Errorf("Delete() twice = %v", err)
	}
	if got, err := b.List(ctx, "a"); namesAndSizes(got) != "a/1:1" || err != nil {
		t.Errorf("List() after Delete() = %v, %v; want a/1", got, err)
	}
}

func TestDirBucket(t *testing.T) { testBucket(t, DirBucket(filepath.Join(t.TempDir(), "new"))) }

func TestDirBucketHidesAndRemovesPartialObjects(t *testing.T) {
	b := DirBucket(t.TempDir())
	put(t, b, "a/1", "x")
	if err := os.Rename(b.path("a/1"), b.path("a/1")+partialSuffix); err != nil {
		t.Fatal(err)
	}
	if got, err := b.List(t.Context(), "a"); len(got) > 0 || err != nil {
		t.Errorf("List() = %v, %v; want nothing", got, err)
	}
	if err := errors.Join(b.Delete(t.Context(), "a/1"), os.Remove(b.path("a"))); err != nil {
		t.Errorf("the directory is not empty after Delete(): %v", err)
	}
}

func TestDirBucketAllowsConcurrentPuts(t *testing.T) {
	b := DirBucket(t.TempDir())
	body, w := io.Pipe()
	done := make(chan error)
	go func() { done <- b.Put(t.Context(), "a", body, 4) }()
	io.WriteString(w, "sl")
	put(t, b, "a", "fast")
	io.WriteString(w, "ow")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if got, err := ReadObject(t.Context(), b, "a", 10); string(got) != "slow" {
		t.Errorf("ReadObject() = %q, %v; want slow", got, err)
	}
}

func openS3(t *testing.T, s *s3server.Server, bucket, secret string) *S3 {
	t.Helper()
	t.Setenv("AWS_ACCESS_KEY_ID", s.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	b, err := NewS3("s3://"+bucket+"/some/prefix/", s.Endpoint, "")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestS3(t *testing.T) {
	s := s3server.New(t)
	testBucket(t, openS3(t, s, s.Bucket, s.SecretKey))
}

func TestS3MultipartUploadIsNotBuffered(t *testing.T) {
	s := s3server.New(t)
	b := openS3(t, s, s.Bucket, s.SecretKey)
	content := make([]byte, 3*minPartSize+12345)
	rand.Read(content)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := b.Put(t.Context(), "a/big", bytes.NewReader(content), int64(len(content))); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > minPartSize {
		t.Errorf("Put() allocated %d bytes, want less than one part", allocated)
	}
	if got, err := os.ReadFile(filepath.Join(s.Dir, "some/prefix/a/big")); !bytes.Equal(got, content) {
		t.Errorf("stored %d bytes, %v; want the content", len(got), err)
	}
	got, err := ReadRange(t.Context(), b, "a/big", minPartSize-5, 10)
	if !bytes.Equal(got, content[minPartSize-5:][:10]) {
		t.Errorf("ReadRange() across parts = %x, %v", got, err)
	}
}

// A failure of the storage must never be mistaken for a missing object.
func TestS3Failures(t *testing.T) {
	s := s3server.New(t)
	wantFailure := func(b Bucket, want string) {
		t.Helper()
		_, getErr := b.Get(t.Context(), "a/1", 0, 1)
		_, listErr := b.List(t.Context(), "a")
		putErr := b.Put(t.Context(), "a/1", strings.NewReader("y"), 1)
		for i, err := range []error{getErr, listErr, putErr, b.Delete(t.Context(), "a/1")} {
			if err == nil || errors.Is(err, ErrCorrupt) || !errors.Is(err, api.Unavailable) ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("request %d = %v, want an error containing %q", i, err, want)
			}
		}
	}
	b := openS3(t, s, s.Bucket, s.SecretKey)
	put(t, b, "a/1", "x")
	wantFailure(openS3(t, s, "no-such-bucket", s.SecretKey), "create the bucket")
	wantFailure(openS3(t, s, s.Bucket, "wrong"), "AWS_SECRET_ACCESS_KEY")
	s.Stop()
	wantFailure(b, "connection refused")
	s.Start()
	if got, err := ReadRange(t.Context(), b, "a/1", 0, 1); string(got) != "x" {
		t.Errorf("ReadRange() after the outage = %q, %v; want x", got, err)
	}
}

func TestNewS3RejectsInvalidSettings(t *testing.T) {
	for _, tt := range [][2]string{
		{"s3://", ""},
		{"gs://bucket", ""},
		{"s3://key:hunter2@bucket", ""},
		{"s3://bucket", "s3.example.com"},
		{"s3://bucket", "https://s3.example.com/bucket"},
		{"s3://bucket", "https://key:hunter2@s3.example.com"},
	} {
		if _, err := NewS3(tt[0], tt[1], ""); !errors.Is(err, api.Invalid) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("NewS3(%q) = %v, want an invalid error without the password", tt, err)
		}
	}
}
