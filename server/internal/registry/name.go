package registry

import (
	"regexp"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// The grammar comes from the OCI distribution specification.
const componentPattern = `[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*`

var (
	repositoryPattern = regexp.MustCompile(`^` + componentPattern + `(/` + componentPattern + `)*$`)
	tagPattern        = regexp.MustCompile(`^\w[\w.-]{0,127}$`)
)

// maxRepositoryBytes leaves room for a host name in Docker's limit of 255.
const maxRepositoryBytes = 160

func validateRepository(name string) error {
	if len(name) > maxRepositoryBytes || !repositoryPattern.MatchString(name) {
		return api.Errorf(api.Invalid, "invalid repository name %q: use up to %d lowercase letters, digits and "+
			"separators (example: shop/web)", api.Truncate(name, 80), maxRepositoryBytes)
	}
	return nil
}

func validateDigest(digest string) error {
	if !api.ValidDigest(digest) {
		return api.Errorf(api.Invalid, "invalid digest %q: must be sha256: followed by 64 lowercase hex digits",
			api.Truncate(digest, 80))
	}
	return nil
}

// imageName is a parsed reference. It has either a tag or a digest.
type imageName struct{ repository, tag, digest string }

// parseName parses [beckon.internal/]REPOSITORY[:TAG][@DIGEST]. As in Docker, a
// digest overrides the tag, and the default tag is "latest".
func parseName(reference string) (imageName, error) {
	text, digest, hasDigest := strings.Cut(strings.TrimPrefix(reference, api.RegistryHost+"/"), "@")
	repo, tag, hasTag := strings.Cut(text, ":")
	if err := validateRepository(repo); err != nil {
		return imageName{}, err
	}
	switch {
	case hasDigest:
		return imageName{repository: repo, digest: digest}, validateDigest(digest)
	case !hasTag:
		tag = "latest"
	case !tagPattern.MatchString(tag):
		return imageName{}, api.Errorf(api.Invalid, "invalid tag %q (example: 1.4)", api.Truncate(tag, 80))
	}
	return imageName{repository: repo, tag: tag}, nil
}

func (n imageName) String() string {
	if n.digest != "" {
		return api.InternalImage(n.repository, n.digest)
	}
	return api.RegistryHost + "/" + n.repository + ":" + n.tag
}

// checkAccess returns [api.InsufficientScope] unless the repository belongs to
// one of apps. A nil list allows all repositories.
func checkAccess(repo string, apps []string) error {
	if apps == nil || slices.Contains(apps, api.RepositoryApp(repo)) {
		return nil
	}
	return api.Errorf(api.InsufficientScope, "the operator token cannot use repository %q because it is limited to "+
		"these apps: %s; use a repository named APP or APP/NAME", repo, strings.Join(apps, ", "))
}

// isManaged reports whether a repository holds an app's built or mirrored images.
func isManaged(repo string) bool {
	app := api.RepositoryApp(repo)
	return repo == api.BuildRepository(app) || repo == api.MirrorRepository(app)
}

// checkWritable returns [api.InsufficientScope] for a repository that only the
// server writes to.
func checkWritable(repo string) error {
	if isManaged(repo) {
		return api.Errorf(api.InsufficientScope, "repository %q is read-only: the server manages its images and "+
			"deletes them when no revision needs them", repo)
	}
	return nil
}
