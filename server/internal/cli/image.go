package cli

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/cli/imagepush"
	urfave "github.com/urfave/cli/v2"
)

func imageCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "image",
		Usage: "Manage images in the built-in registry",
		Description: `Deploy an image in the built-in registry as beckon.internal/REPO[:TAG]. Nodes pull it
through their connection to the server.`,
		Subcommands: []*urfave.Command{
			{
				Name:  "push",
				Usage: "Push a local image to the built-in registry",
				Description: `Read LOCAL_IMAGE from Docker or Podman, upload any missing layers, and
print the reference to deploy. REPO[:TAG] defaults to LOCAL_IMAGE without its registry
host. A token that is limited to an app, such as shop, can push only to the repository
with that name and to those below it, such as shop/web.`,
				ArgsUsage: "LOCAL_IMAGE [REPO[:TAG]]",
				Flags: []urfave.Flag{&urfave.StringFlag{
					Name: "input", Aliases: []string{"i"}, Usage: "Read the image from a `FILE` that docker save wrote",
				}},
				Action: apiAction(imagePush),
			},
			imageList().commandWithArgs("list", "[REPO]"),
			{
				Name:  "remove",
				Usage: "Remove a tag, or every tag that points to a given digest",
				Description: `REF is REPO[:TAG] or REPO@DIGEST. The image's data is deleted later, once no tag,
revision or build needs it.`,
				ArgsUsage: "REF",
				Action:    apiAction(imageRemove),
			},
			{
				Name:        "prune",
				Usage:       "Delete image data that no tag, revision or build needs",
				Description: "The server also does this periodically.",
				Flags: []urfave.Flag{&urfave.BoolFlag{
					Name: "all",
					Usage: "Delete unneeded image data even if it was used in the last 2 hours; " +
						"pushes and builds in progress may fail",
				}},
				Action: apiAction(imagePrune),
			},
		},
	}
}

func imageList() list[api.ListImagesRequest, api.Image] {
	return list[api.ListImagesRequest, api.Image]{
		usage:    "List images",
		endpoint: api.ListImages,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListImagesRequest {
			repository := strings.TrimPrefix(inv.Args().First(), api.RegistryHost+"/")
			return api.ListImagesRequest{PageRequest: pageReq, Repository: repository}
		},
		header: "REPOSITORY | TAGS | DIGEST | PLATFORMS | SIZE | PUSHED | USED BY",
		row: func(inv *invocation, image api.Image) []string {
			return []string{
				image.Repository, strings.Join(image.Tags, ","), shortenDigest(image.Digest),
				strings.Join(image.Platforms, ","), formatSize(image.SizeBytes), inv.relativeTime(&image.PushedAt),
				strings.Join(image.UsedBy, ", "),
			}
		},
		emptyMessage: "no images; add one with: beckon image push LOCAL_IMAGE",
	}
}

func imagePush(ctx context.Context, inv *invocation) error {
	local := inv.Args().First()
	to, err := imagepush.ParseDestination(local, inv.Args().Get(1))
	if err != nil {
		return err
	}
	pusher, err := imagepush.New(ctx, inv.client, to, pushProgress{inv})
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "beckon-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	inv.bar.SetText("reading " + local)
	image, err := imagepush.Open(ctx, local, inv.String("input"), dir)
	if err != nil {
		return err
	}
	result, err := pusher.Push(ctx, image)
	if err != nil {
		return err
	}
	inv.infof("pushed %s for %s; uploaded %d of %s", shortenDigest(result.Digest), result.Platform,
		result.UploadedLayers, pluralize(result.Layers, "layer"))
	return inv.print(result, func() error { return inv.printf("%s", result.Image) })
}

// pushProgress implements [imagepush.Progress].
type pushProgress struct{ inv *invocation }

func (p pushProgress) Sending(layer, layers int, sent, size int64) {
	if size == 0 {
		p.inv.bar.SetText(fmt.Sprintf("layer %d/%d: preparing", layer, layers))
		return
	}
	p.inv.bar.Set(sent, size, fmt.Sprintf("layer %d/%d: %s of %s", layer, layers, formatSize(sent), formatSize(size)))
}

func (p pushProgress) Done(layer, layers int, size int64, uploaded bool) {
	outcome := "already on the server"
	if uploaded {
		outcome = "uploaded"
	}
	p.inv.infof("layer %d/%d: %s (%s)", layer, layers, outcome, formatSize(size))
}

func (p pushProgress) Retrying(err error) { p.inv.infof("retrying: %v", err) }

func imageRemove(ctx context.Context, inv *invocation) error {
	reference := inv.Args().First()
	res, err := call(ctx, inv, api.DeleteImage, api.DeleteImageRequest{
		WriteOptions: writeOptions(0), Reference: reference,
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		switch image := res.Value; {
		case len(image.Tags) > 0:
			return inv.printf("%s untagged; the image is still tagged %s", reference, strings.Join(image.Tags, ", "))
		case len(image.UsedBy) > 0:
			return inv.printf("%s untagged; the image is retained for %s", reference, strings.Join(image.UsedBy, ", "))
		}
		return inv.printf("%s untagged; garbage collection will delete the image", reference)
	})
}

func imagePrune(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.PruneImages, api.PruneImagesRequest{
		WriteOptions: writeOptions(0), All: inv.Bool("all"),
	})
	if err != nil {
		return err
	}
	pruned := res.Value
	if pruned.RecentBytes > 0 {
		inv.infof("retained %s of recently used image data; to delete it too, use --all", formatSize(pruned.RecentBytes))
	}
	return inv.print(res, func() error {
		if pruned.FreedBytes == 0 && pruned.Manifests == 0 {
			return inv.printf("nothing to delete")
		}
		return inv.printf("deleted %s and %s; freed %s",
			pluralize(pruned.Manifests, "manifest"), pluralize(pruned.Blobs, "blob"), formatSize(pruned.FreedBytes))
	})
}
