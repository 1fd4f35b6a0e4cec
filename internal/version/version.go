// Package version reports the version of this Beckon build.
package version

import (
	"regexp"
	"strings"
)

// version is set by the linker: -X github.com/beckon-fleet/beckon/internal/version.version=v1.2.3
var version string

// devVersion is used if the linker sets no version.
const unset = "0.0.0-dev"

var (
	semver  = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$`)
	foreign = regexp.MustCompile(`[^0-9A-Za-z.-]+`)
)

// String returns the semantic version without a leading "v". A value that is
// not a semantic version, such as a commit hash, becomes "0.0.0-dev+<value>".
func String() string { return clean(version) }

func clean(told string) string {
	text := strings.TrimPrefix(strings.TrimSpace(told), "v")
	if semver.MatchString(text) {
		return text
	}
	build := strings.Trim(foreign.ReplaceAllString(text, "-"), "-.")
	if build == "" {
		return unset
	}
	return unset + "+" + build
}
