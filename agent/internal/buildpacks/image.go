package buildpacks

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// Limits for the OCI image layout that a build exports, which is untrusted.
const (
	maxLayoutBytes   = 20 << 30
	maxLayoutFiles   = 1000
	maxMetadataBytes = 4 << 20 // index, manifest or configuration; these are read into memory
)

// layoutEntry matches the paths of the index and blobs in a tar archive of an OCI
// layout directory.
var layoutEntry = regexp.MustCompile(`^[^/]+/(index\.json|blobs/sha256/[0-9a-f]{64})$`)

// saveRunImage writes an image to dir as an OCI layout.
func (b *Builder) saveRunImage(ctx context.Context, req Request, reference, dir string) error {
	local, err := req.Images.Ensure(ctx, reference)
	if err != nil {
		return err
	}
	f, err := os.Create(dir + ".tar")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := errors.Join(b.engine.SaveImage(ctx, local, req.Platform, f), f.Close()); err != nil {
		return err
	}
	image, err := tarball.ImageFromPath(f.Name(), nil)
	if err != nil {
		return err
	}
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	return path.AppendImage(image)
}

// extractLayout copies the index and blobs in a tar archive to dir. It skips
// everything else, including links.
func extractLayout(r io.Reader, dir string) error {
	if err := os.MkdirAll(filepath.Join(dir, "blobs", "sha256"), 0o700); err != nil {
		return err
	}
	entries := tar.NewReader(r)
	for files, total := 0, int64(0); ; files++ {
		h, err := entries.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("read the exported image: %w", err)
		}
		if h.Size > maxLayoutBytes-total || files > maxLayoutFiles {
			return fmt.Errorf("the exported image exceeds %d GiB or %d files", maxLayoutBytes>>30, maxLayoutFiles)
		}
		total += h.Size
		match := layoutEntry.FindStringSubmatch(h.Name)
		if match == nil || h.Typeflag != tar.TypeReg {
			continue
		}
		f, err := os.Create(filepath.Join(dir, match[1]))
		if err != nil {
			return err
		}
		_, err = io.Copy(f, entries)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
}

// loadImage loads the image in an exported layout into the engine.
func (b *Builder) loadImage(ctx context.Context, req Request, dir string) error {
	tag, err := name.NewTag(req.Tag)
	if err != nil {
		return err
	}
	image, err := openImage(ctx, dir)
	if err != nil {
		return err
	}
	file, err := image.ConfigFile()
	if err != nil {
		return err
	}
	if slices.Equal(file.Config.Entrypoint, []string{"/cnb/lifecycle/launcher"}) {
		fmt.Fprintln(req.Log, "Warning: the image has no default process; add a Procfile or set the service's command")
	}
	if image, err = mutate.Config(image, withPortAndLabels(file.Config, req.Input)); err != nil {
		return err
	}
	return pipe(
		func(w io.Writer) error { return tarball.Write(tag, image, w) },
		func(r io.Reader) error { return b.engine.LoadImage(ctx, r) })
}

// withPortAndLabels returns a copy of an image's configuration with the build's port
// and labels.
func withPortAndLabels(original v1.Config, in api.BuildInput) v1.Config {
	c, port := *original.DeepCopy(), strconv.Itoa(in.Port)
	c.Env = slices.DeleteFunc(c.Env, func(entry string) bool { return strings.HasPrefix(entry, "PORT=") })
	c.Env = append(c.Env, "PORT="+port)
	c.ExposedPorts = map[string]struct{}{port + "/tcp": {}}
	c.Labels = map[string]string{}
	maps.Copy(c.Labels, original.Labels)
	maps.Copy(c.Labels, in.Settings.Labels)
	return c
}

// openImage returns the only image in an untrusted layout, after verifying it.
func openImage(ctx context.Context, dir string) (v1.Image, error) {
	blob := func(h v1.Hash) string { return filepath.Join(dir, "blobs", h.Algorithm, h.Hex) }
	if err := checkMetadataSize(filepath.Join(dir, "index.json")); err != nil {
		return nil, err
	}
	index, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return nil, err
	}
	list, err := index.IndexManifest()
	if err != nil {
		return nil, err
	}
	if len(list.Manifests) != 1 {
		return nil, fmt.Errorf("the layout has %d images instead of 1", len(list.Manifests))
	}
	if err := checkMetadataSize(blob(list.Manifests[0].Digest)); err != nil {
		return nil, err
	}
	image, err := index.Image(list.Manifests[0].Digest)
	if err != nil {
		return nil, err
	}
	manifest, err := image.Manifest()
	if err != nil {
		return nil, err
	}
	if err := checkMetadataSize(blob(manifest.Config.Digest)); err != nil {
		return nil, err
	}
	return image, verifyLayers(ctx, image)
}

func checkMetadataSize(path string) error {
	info, err := os.Stat(path)
	if err != nil || info.Size() > maxMetadataBytes {
		return fmt.Errorf("%s is missing or larger than %d MiB", filepath.Base(path), maxMetadataBytes>>20)
	}
	return nil
}

// verifyLayers checks that the image contains the layers that its configuration
// lists. The engine does not read a layer that it already has, so a builder could
// otherwise obtain the layers of another app by naming them.
func verifyLayers(ctx context.Context, image v1.Image) error {
	file, err := image.ConfigFile()
	if err != nil {
		return err
	}
	layers, err := image.Layers()
	if err != nil {
		return err
	}
	var diffIDs []v1.Hash
	for _, layer := range layers {
		if err := ctx.Err(); err != nil { // a manifest can list one huge layer thousands of times
			return err
		}
		content, err := layer.Uncompressed()
		if err != nil {
			return err
		}
		diffID, _, err := v1.SHA256(io.LimitReader(content, maxLayoutBytes))
		if err := errors.Join(err, content.Close()); err != nil {
			return err
		}
		diffIDs = append(diffIDs, diffID)
	}
	if !slices.Equal(diffIDs, file.RootFS.DiffIDs) {
		return errors.New("its layers do not match its configuration")
	}
	return nil
}
