// Package version reports the version of this Beckon build.
package version

import (
	"regexp"
	"strings"
)

// version is set by the linker: -X github.com/beckon-fleet/beckon/internal/version.version=v1.2.3
var version string

// devVersion is used if the linker sets no version.
const devVersion = "0.0.0-dev"

var (
	semver       = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$`)
	invalidChars = regexp.MustCompile(`[^0-9A-Za-z.-]+`)
)

// String returns the semantic version without a leading "v". A value that is
// not a semantic version, such as a commit hash, becomes "0.0.0-dev+<value>".
func String() string { return normalize(version) }

func normalize(raw string) string {
	text := strings.TrimPrefix(strings.TrimSpace(raw), "v")
	if semver.MatchString(text) {
		return text
	}
	build := strings.Trim(invalidChars.ReplaceAllString(text, "-"), "-.")
	if build == "" {
		return devVersion
	}
	return devVersion + "+" + build
}
