package buildpacks

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
)

// Labels of a builder image.
const (
	metadataLabel = "io.buildpacks.builder.metadata"
	apisLabel     = "io.buildpacks.lifecycle.apis"
)

// platformAPIs lists the supported versions of the Platform API in order of
// preference. Version 0.12 introduced exporting to an OCI layout.
var platformAPIs = []string{"0.14", "0.13", "0.12"}

// A builderImage holds the properties of a builder image that are needed to run it.
type builderImage struct {
	reference   string // image reference from the build settings, or the default
	local       string // name of the image in the node's container engine
	platformAPI string
	uid, gid    int
	runImage    name.Reference
}

type lifecycleAPIs struct {
	Platform struct{ Supported []string }
}

type builderMetadata struct {
	Images    []struct{ Image string } // run images
	Stack     struct{ RunImage struct{ Image string } }
	Lifecycle struct{ APIs lifecycleAPIs }
}

// parseBuilder reads the labels and environment of a builder image.
func parseBuilder(labels map[string]string, env []string) (b builderImage, err error) {
	var metadata builderMetadata
	if json.Unmarshal([]byte(labels[metadataLabel]), &metadata) != nil {
		return b, fmt.Errorf("its label %s is missing or invalid", metadataLabel)
	}
	apis := metadata.Lifecycle.APIs
	if label := labels[apisLabel]; label != "" && json.Unmarshal([]byte(label), &apis) != nil {
		return b, fmt.Errorf("its label %s is invalid", apisLabel)
	}
	i := slices.IndexFunc(platformAPIs, func(v string) bool { return slices.Contains(apis.Platform.Supported, v) })
	if i < 0 {
		return b, fmt.Errorf("it supports Platform API %v, but one of %v is required",
			apis.Platform.Supported, platformAPIs)
	}
	b.platformAPI = platformAPIs[i]

	runImage := metadata.Stack.RunImage.Image
	if len(metadata.Images) > 0 {
		runImage = metadata.Images[0].Image
	}
	if b.runImage, err = name.ParseReference(runImage); err != nil {
		return b, fmt.Errorf("its metadata names no valid run image (%.100q)", runImage)
	}

	var hasUID, hasGID bool
	b.uid, hasUID = lookupID(env, "CNB_USER_ID")
	b.gid, hasGID = lookupID(env, "CNB_GROUP_ID")
	if !hasUID || !hasGID {
		return b, errors.New("it does not set CNB_USER_ID and CNB_GROUP_ID to numbers")
	}
	return b, nil
}

func lookupID(env []string, variable string) (int, bool) {
	for _, entry := range env {
		if value, ok := strings.CutPrefix(entry, variable+"="); ok {
			id, err := strconv.ParseUint(value, 10, 31)
			return int(id), err == nil
		}
	}
	return 0, false
}

// layoutPath returns the directory in which the lifecycle looks for an image:
// REGISTRY/REPOSITORY/TAG or REGISTRY/REPOSITORY/ALGORITHM/HEX.
func layoutPath(ref name.Reference) string {
	repository := ref.Context()
	return path.Join(layoutDir, repository.RegistryStr(), repository.RepositoryStr(),
		strings.Replace(ref.Identifier(), ":", "/", 1))
}
