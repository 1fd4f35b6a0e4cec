package blob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
)

const (
	minPartSize = 16 << 20
	maxParts    = 10_000 // per object, a limit of S3

	// An upload is abandoned if it takes longer than putTimeout plus the time that
	// it needs at minPutRate.
	putTimeout = 5 * time.Minute
	minPutRate = 64 << 10 // bytes per second
)

// S3 is a [Bucket] in Amazon S3 or a compatible service. Its methods call
// [admission.ReleaseSlot] before they contact the service, so that a request that is
// waiting for S3 does not count toward the server's limit on concurrent requests.
type S3 struct {
	client         *minio.Client
	bucket, prefix string
}

// NewS3 returns the bucket at location, which has the form s3://BUCKET[/PREFIX].
// endpoint defaults to Amazon S3, and an empty region is detected. Credentials come
// from the AWS_* variables, the AWS credentials file or the machine's IAM role.
//
// It sends no requests. It returns [api.Invalid] if a setting is malformed.
func NewS3(location, endpoint, region string) (*S3, error) {
	rest, ok := strings.CutPrefix(location, "s3://")
	bucket, prefix, _ := strings.Cut(rest, "/")
	if !ok || s3utils.CheckValidBucketName(bucket) != nil {
		// The error omits the location, which may contain credentials.
		return nil, api.Errorf(api.Invalid, "invalid storage location: use a directory or s3://BUCKET/PREFIX")
	}
	u, err := url.Parse(strings.TrimSuffix(cmp.Or(endpoint, "https://s3.amazonaws.com"), "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.String() != u.Scheme+"://"+u.Host {
		return nil, api.Errorf(api.Invalid,
			"invalid S3 endpoint: use a URL without a path or credentials (example: https://s3.example.com)")
	}
	client, err := minio.New(u.Host, &minio.Options{
		Secure: u.Scheme == "https", Region: region, MaxRetries: 3,
		Creds: credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{},
			&credentials.IAM{Client: &http.Client{Timeout: 5 * time.Second}},
		}),
	})
	if err != nil {
		return nil, api.Errorf(api.Invalid, "invalid S3 endpoint: %v", err)
	}
	return &S3{client: client, bucket: bucket, prefix: strings.Trim(path.Clean("/"+prefix), "/")}, nil
}

func (s *S3) key(name string) string { return path.Join(s.prefix, name) }

// String implements [Bucket].
func (s *S3) String() string { return "s3://" + path.Join(s.bucket, s.prefix) }

// Put implements [Bucket]. Parts are buffered only if content is not an [io.ReaderAt].
func (s *S3) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	admission.ReleaseSlot(ctx)
	ctx, cancel := context.WithTimeout(ctx, putTimeout+time.Duration(size/minPutRate)*time.Second)
	defer cancel()
	if size > minPartSize {
		// Abort multipart uploads left by a crash, since their parts are billed. The
		// error is ignored because the bucket policy may forbid this.
		_ = s.client.RemoveIncompleteUpload(ctx, s.bucket, s.key(name))
	}
	_, err := s.client.PutObject(ctx, s.bucket, s.key(name), fromStart(content, size), size,
		minio.PutObjectOptions{PartSize: uint64(max(minPartSize, size/maxParts+1)), NumThreads: 2})
	return s3Error(err)
}

// Get implements [Bucket].
func (s *S3) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	admission.ReleaseSlot(ctx)
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}
	body, info, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.key(name), options)
	switch {
	case err != nil:
		return nil, objectError(name, err)
	case info.Size >= 0 && info.Size < length:
		body.Close()
		return nil, fmt.Errorf("%w: %s is truncated", ErrCorrupt, name)
	}
	return body, nil
}

// Stat implements [Bucket].
func (s *S3) Stat(ctx context.Context, name string) (Object, error) {
	admission.ReleaseSlot(ctx)
	info, err := s.client.StatObject(ctx, s.bucket, s.key(name), minio.StatObjectOptions{})
	return Object{name, info.Size, info.LastModified}, objectError(name, err)
}

// Touch implements [Bucket] by writing the object again.
func (s *S3) Touch(ctx context.Context, name string, _ time.Time) error {
	data, err := ReadObject(ctx, s, name, math.MaxInt64)
	if err != nil {
		return err
	}
	return WriteObject(ctx, s, name, data)
}

// Sub implements [Bucket].
func (s *S3) Sub(dir string) Bucket {
	return &S3{client: s.client, bucket: s.bucket, prefix: s.key(dir)}
}

// Check implements [Bucket].
func (s *S3) Check(ctx context.Context) error {
	_, err := s.List(ctx, "check") // an unused prefix, so the listing is cheap
	return err
}

// DeleteAll implements [Bucket].
func (s *S3) DeleteAll(ctx context.Context, name string) error {
	objects, err := s.List(ctx, name)
	for _, o := range objects {
		if err := s.Delete(ctx, o.Name); err != nil {
			return err
		}
	}
	return err
}

// Delete implements [Bucket].
func (s *S3) Delete(ctx context.Context, name string) error {
	admission.ReleaseSlot(ctx)
	err := s.client.RemoveObject(ctx, s.bucket, s.key(name), minio.RemoveObjectOptions{})
	if minio.ToErrorResponse(err).Code == "NoSuchKey" {
		return nil
	}
	return s3Error(err)
}

// List implements [Bucket].
func (s *S3) List(ctx context.Context, dir string) (objects []Object, err error) {
	admission.ReleaseSlot(ctx)
	prefix := strings.TrimPrefix(s.key(dir)+"/", "/")
	for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, s3Error(o.Err)
		}
		if !strings.HasSuffix(o.Key, "/") {
			objects = append(objects, Object{path.Join(dir, strings.TrimPrefix(o.Key, prefix)), o.Size, o.LastModified})
		}
	}
	if ctx.Err() != nil { // the listing may be incomplete
		return nil, ctx.Err()
	}
	slices.SortFunc(objects, compareObjects)
	return objects, nil
}

// objectError is like s3Error, but reports a missing or short object as [ErrCorrupt].
func objectError(name string, err error) error {
	if code := minio.ToErrorResponse(err).Code; code == "NoSuchKey" || code == "InvalidRange" {
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, name, err)
	}
	return s3Error(err)
}

// s3Error marks a failure of the service as [api.Unavailable], and adds a remedy to
// the errors that a wrong setting causes.
func s3Error(err error) error {
	switch response := minio.ToErrorResponse(err); {
	case err == nil, errors.Is(err, ErrCorrupt):
		return err
	case response.Code == "NoSuchBucket":
		err = fmt.Errorf("%w (create the bucket or correct --storage or --backup-storage)", err)
	case response.StatusCode == http.StatusForbidden:
		err = fmt.Errorf("%w (check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the bucket policy)", err)
	}
	return unavailableError{err}
}

// unavailableError reports a storage failure. Its message, which is logged, includes
// the cause. It unwraps to an error without details, which is sent to clients.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error {
	return api.Errorf(api.Unavailable, "the server's storage is unavailable; see the server log").WithCause(e.error)
}
