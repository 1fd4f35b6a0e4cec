package docker

import (
	"context"
	"io"

	"github.com/moby/moby/client"
)

// ImportImage creates an image from a tar archive of a root filesystem, tags it
// with name and returns its ID. The name must not be in use.
func (d *Driver) ImportImage(ctx context.Context, name string, rootfs io.Reader) (id string, err error) {
	var progress []byte
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		source := client.ImageImportSource{Source: rootfs, SourceName: "-"}
		body, err := engine.ImageImport(ctx, source, name, client.ImageImportOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		progress, err = io.ReadAll(body)
		return err
	})
	if err != nil {
		return "", err
	}
	img, err := d.findImage(ctx, name)
	switch {
	case err != nil:
		return "", err
	case img == nil:
		return "", errorf(Refused, "Docker did not import image %s: %.600s", name, progress)
	}
	return img.ID, nil
}

// RemoveImportedImage deletes an image that [Driver.ImportImage] created, if it
// exists.
func (d *Driver) RemoveImportedImage(ctx context.Context, name string) error {
	_, err := requestFor(ctx, d, (*client.Client).ImageRemove, name, client.ImageRemoveOptions{})
	return ignore(err, NotFound)
}
