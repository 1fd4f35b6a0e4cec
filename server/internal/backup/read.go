package backup

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// damaged says that a backup is not as it was written.
func damaged(why error) error {
	if store.IsDiskFull(why) {
		return api.Errorf(api.StorageFull, "there is no room for what the backup holds: nothing was changed").WithCause(why)
	}
	return api.Errorf(api.Invalid, "the backup is damaged or was cut off (%v): take another one; nothing was changed", why).WithCause(why)
}

// uploadedName is that of an uploaded file.
var uploadedName = regexp.MustCompile(`^` + UploadsDir + `/[0-9a-f]{64}$`)

// unpack writes the parts of a backup into an empty folder. When it returns no
// error, all are there as they were written, and durable.
func unpack(r io.Reader, passphrase, dir string) (m Manifest, err error) {
	opened, err := decrypt(r, passphrase)
	if err != nil {
		return m, err
	}
	if err := os.Mkdir(filepath.Join(dir, UploadsDir), 0o700); err != nil {
		return m, fmt.Errorf("unpack the backup: %w", err)
	}
	zipped, err := gzip.NewReader(opened)
	if err != nil {
		return m, damaged(err)
	}
	in, got := tar.NewReader(zipped), map[string]string{}
	for {
		head, err := in.Next()
		if err != nil {
			return m, damaged(err) // also at the end: the manifest is before it
		}
		if head.Name == manifest {
			break
		}
		if head.Name != DatabaseFile && head.Name != keys && head.Name != SecretKeyFile && !uploadedName.MatchString(head.Name) {
			return m, api.Errorf(api.Invalid, "the backup holds %q, which this version does not know: restore it with the version that wrote it", head.Name)
		}
		if got[head.Name], err = receive(filepath.Join(dir, head.Name), in); err != nil {
			return m, err
		}
	}
	if err := json.NewDecoder(in).Decode(&m); err != nil {
		return m, damaged(err)
	}
	if _, err := in.Next(); !errors.Is(err, io.EOF) {
		return m, damaged(errors.New("something follows its end"))
	}
	if n, err := io.Copy(io.Discard, zipped); err != nil || n > 0 { // the sums are at the very end
		return m, damaged(fmt.Errorf("%d bytes follow its end, then: %w", n, cmp.Or(err, io.EOF)))
	}
	if m.Format > format {
		return m, api.Errorf(api.Invalid, "the backup is of format %d and this version reads %d: restore it with version %s", m.Format, format, m.Version)
	}
	if !maps.Equal(got, m.SHA256) || got[DatabaseFile] == "" || got[keys] == "" {
		return m, damaged(errors.New("its parts are not those that it lists"))
	}
	return m, errors.Join(durable.SyncDir(filepath.Join(dir, UploadsDir)), durable.SyncDir(dir))
}

// receive writes one part to a new file.
func receive(path string, from io.Reader) (hash string, err error) {
	to, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return "", fmt.Errorf("unpack the backup: %w", err)
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(to, sum), from)
	_, ours := errors.AsType[*os.PathError](err) // else it is the backup's
	if err == nil {
		err, ours = to.Sync(), true
	}
	if err = errors.Join(err, to.Close()); err == nil {
		return hex.EncodeToString(sum.Sum(nil)), nil
	}
	if ours && !store.IsDiskFull(err) {
		return "", fmt.Errorf("unpack the backup: %w", err)
	}
	return "", damaged(err)
}
