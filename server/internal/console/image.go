package console

import (
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

type imagesPage struct {
	api.Page[api.Image]
	Host string // registry host, for docker push
}

func loadImages(r *request) imagesPage {
	req := api.ListImagesRequest{PageRequest: r.pageRequest(), Repository: r.filter("repository")}
	_, host, _ := strings.Cut(r.origin(), "://")
	return imagesPage{get(r, api.ListImages, req), host}
}

var imageActions = map[string]anyAction{
	"image/remove": action[api.DeleteImageRequest, api.Image]{
		endpoint: api.DeleteImage, destructive: true,
		label: "Remove", title: "Remove $image?", message: "Removed $image",
		help: "This removes the tags. The content is deleted once no revision or build uses it.",
		build: func(v *form.Values) api.DeleteImageRequest {
			return api.DeleteImageRequest{Reference: v.String("image")}
		},
	},
	"image/prune": action[api.PruneImagesRequest, api.PruneImagesResponse]{
		endpoint: api.PruneImages, destructive: true, resultTemplate: "pruned-images",
		label: "Prune", title: "Prune the registry?",
		help: "This deletes content that no tag, revision or build uses. The server also does so periodically.",
		fields: []form.Field{{
			Name: "all", Type: "checkbox", Label: "Include content from the last 2 hours",
			Help: "Pushes, builds and deploys that are in progress may then fail.",
		}},
		build: func(v *form.Values) api.PruneImagesRequest { return api.PruneImagesRequest{All: v.Bool("all")} },
	},
}
