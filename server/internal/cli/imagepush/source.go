package imagepush

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

var (
	imageID            = regexp.MustCompile(`^(sha256:)?[0-9a-f]{12,64}$`)
	registryPrefix     = regexp.MustCompile(`^(docker\.io/library|localhost|[^/]*[.:][^/]*)/`)
	destinationPattern = regexp.MustCompile(`^([a-z0-9]+(?:[._/-]+[a-z0-9]+)*)(?::(\w[\w.-]{0,127}))?$`)
)

// Destination is a tag in the built-in registry.
type Destination struct{ Repository, Tag string }

// String returns the reference with which to deploy the image.
func (d Destination) String() string { return api.RegistryHost + "/" + d.Repository + ":" + d.Tag }

// ParseDestination parses REPO[:TAG]. If text is empty, the destination is the
// local name without its registry host. The default tag is "latest".
func ParseDestination(local, text string) (Destination, error) {
	if text == "" {
		if isImageID(local) {
			return Destination{}, cmdline.Usagef("%s has no tag; specify REPO[:TAG] as the second argument", local)
		}
		text = registryPrefix.ReplaceAllString(local, "")
	}
	m := destinationPattern.FindStringSubmatch(strings.TrimPrefix(text, api.RegistryHost+"/"))
	if m == nil {
		return Destination{}, cmdline.Usagef("invalid repository or tag %q (example: shop/web:1.4)", text)
	}
	return Destination{m[1], cmp.Or(m[2], "latest")}, nil
}

// isImageID reports whether local names an image by its ID or digest.
func isImageID(local string) bool { return imageID.MatchString(local) || strings.Contains(local, "@") }

// Open reads the image named local from an archive or, if archive is empty, from the
// local engine. The image may refer to temporary files that Open creates in dir.
func Open(ctx context.Context, local, archive, dir string) (v1.Image, error) {
	if archive != "" {
		return fromArchive(archive, local, dir)
	}
	return fromEngine(ctx, local, dir)
}

// fromEngine exports an image from the local engine to a file in dir. It runs the
// docker or podman binary, so that the user's contexts and settings apply.
func fromEngine(ctx context.Context, local, dir string) (v1.Image, error) {
	binary, err := exec.LookPath("docker")
	if err != nil {
		binary, err = exec.LookPath("podman")
	}
	if err != nil {
		return nil, cmdline.Failedf("neither docker nor podman is installed; use --input to push an archive")
	}
	if !isImageID(local) && !strings.Contains(local[strings.LastIndex(local, "/")+1:], ":") {
		local += ":latest" // otherwise docker saves every tag
	}
	path := filepath.Join(dir, "image.tar")
	output, err := exec.CommandContext(ctx, binary, "save", "--output", path, "--", local).CombinedOutput()
	if err != nil {
		return nil, cmp.Or[error](ctx.Err(), cmdline.Failedf("cannot read image %s with %s save: %s",
			local, filepath.Base(binary), cmp.Or(string(bytes.TrimSpace(output)), err.Error())))
	}
	image, err := tarball.ImageFromPath(path, nil)
	if err != nil {
		return nil, cmdline.Failedf("cannot read the exported image %s: %v", local, err)
	}
	return image, nil
}

// fromArchive opens the image named local in a file that docker save wrote. If the
// file is compressed with gzip or is a pipe, it is first copied to dir.
func fromArchive(path, local, dir string) (v1.Image, error) {
	plain, err := uncompressedFile(path, dir)
	if err != nil {
		return nil, cmdline.Usagef("--input: %v", err)
	}
	manifest, err := tarball.LoadManifest(func() (io.ReadCloser, error) { return os.Open(plain) })
	if err != nil {
		return nil, cmdline.Usagef("--input: %s is not in the format of docker save: %v", path, err)
	}
	var tags []string
	for _, entry := range manifest {
		tags = append(tags, entry.RepoTags...)
	}
	var selected *name.Tag // nil for an archive of an untagged image
	if len(tags) > 0 {
		if selected = findTag(tags, local); selected == nil {
			return nil, cmdline.Usagef("%s does not contain %s; it contains %s", path, local, strings.Join(tags, ", "))
		}
	}
	image, err := tarball.ImageFromPath(plain, selected)
	if err != nil {
		return nil, cmdline.Usagef("--input: cannot read %s: %v", path, err)
	}
	return image, nil
}

func findTag(tags []string, local string) *name.Tag {
	for _, spelling := range []string{local, "localhost/" + local} { // Podman adds the host
		want, wantErr := name.NewTag(spelling)
		for _, text := range tags {
			if tag, err := name.NewTag(text); wantErr == nil && err == nil && tag.Name() == want.Name() {
				return &tag
			}
		}
	}
	return nil
}

// uncompressedFile returns the path of a regular file with the uncompressed content
// of the file at path.
func uncompressedFile(path, dir string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	buffered := bufio.NewReader(f)
	var content io.Reader = buffered
	if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" {
		if content, err = gzip.NewReader(buffered); err != nil {
			return "", fmt.Errorf("decompress %s: %w", path, err)
		}
	} else if info, err := f.Stat(); err != nil || info.Mode().IsRegular() {
		return path, err
	}
	out, err := os.Create(filepath.Join(dir, "image.tar"))
	if err != nil {
		return "", err
	}
	_, err = io.Copy(out, content)
	return out.Name(), errors.Join(err, out.Close())
}
