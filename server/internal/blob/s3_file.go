package blob

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/minio/minio-go/v7"
)

// stagedPartSize is the maximum size of each S3 object (part) in which a staging file
// is stored. A whole part is buffered in memory. See [Bucket.WriteStaged].
const stagedPartSize = 4 << 20

// Open implements [Bucket]. The content is requested when it is read.
func (s *S3) Open(ctx context.Context, name string) (io.ReadSeekCloser, int64, error) {
	o, err := s.Stat(ctx, name)
	if err != nil {
		return nil, 0, err
	}
	return &s3Reader{size: o.Size, open: func(offset int64) (io.ReadCloser, error) {
		return s.Get(ctx, name, offset, o.Size-offset)
	}}, o.Size, nil
}

// partName returns the name of the part of a staging file that starts at offset. S3
// cannot append to an object, and its multipart uploads need larger parts than
// clients send. Parts that a failed write left behind are overwritten or never
// reached, because a reader looks for each part at the end of the previous one.
func partName(name string, offset int64) string { return fmt.Sprintf("%s/%016d", name, offset) }

// WriteStaged implements [Bucket].
func (s *S3) WriteStaged(ctx context.Context, name string, offset int64, content io.Reader) (int64, error) {
	return writeBlocks(ctx, content, stagedPartSize, func(position int64, block []byte) error {
		return WriteObject(ctx, s, partName(name, offset+position), block)
	})
}

// GetStaged implements [Bucket].
func (s *S3) GetStaged(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	return &s3Reader{offset: offset, size: offset + length, open: func(offset int64) (io.ReadCloser, error) {
		part := partName(name, offset)
		body, info, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.key(part), minio.GetObjectOptions{})
		if err == nil && info.Size == 0 {
			return nil, errors.Join(fmt.Errorf("%w: %s is empty", ErrCorrupt, part), body.Close())
		}
		return body, objectError(part, err)
	}}, nil
}

// s3Reader reads a file of size bytes from consecutive response bodies.
type s3Reader struct {
	open         func(offset int64) (io.ReadCloser, error)
	offset, size int64
	body         io.ReadCloser // positioned at offset, or nil
}

func (r *s3Reader) Read(p []byte) (n int, err error) {
	if r.offset >= r.size {
		return 0, io.EOF
	}
	for n == 0 && err == nil && len(p) > 0 {
		if r.body == nil {
			body, err := r.open(r.offset)
			if err != nil {
				return 0, err
			}
			r.body = body
		}
		n, err = r.body.Read(p[:min(int64(len(p)), r.size-r.offset)])
		r.offset += int64(n)
		if err == io.EOF {
			err = r.Close()
		}
	}
	return n, s3Error(err)
}

func (r *s3Reader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.offset
	case io.SeekEnd:
		offset += r.size
	}
	if offset < 0 {
		return 0, errors.New("seek before the start of the object")
	}
	if offset == r.offset {
		return offset, nil
	}
	r.offset = offset
	return offset, r.Close()
}

// Close closes the current response.
func (r *s3Reader) Close() error {
	body := r.body
	if r.body = nil; body == nil {
		return nil
	}
	return body.Close()
}
