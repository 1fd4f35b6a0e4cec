package main

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	semver = regexp.MustCompile(`^(\d+\.\d+\.\d+)(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$`)
	// describeSuffix matches what git describe appends to a tag.
	describeSuffix = regexp.MustCompile(`(-\d+-g[0-9a-f]+)?(-dirty)?$`)
)

// releaseVersion validates version, or derives it from git if it is empty.
func releaseVersion(version string) (_ string, err error) {
	if version == "" {
		// Set --abbrev, because the default length of a commit hash depends on the size
		// of the clone.
		version, err = git("describe", "--tags", "--match=v[0-9]*", "--always", "--dirty", "--abbrev=12")
		if err != nil {
			return "", fmt.Errorf("%w; outside a git checkout, set VERSION", err)
		}
		if !strings.HasPrefix(version, "v") { // no tag yet
			version = "0.0.0-dev+" + version
		}
	}
	version = strings.TrimPrefix(version, "v")
	if !semver.MatchString(version) {
		return "", fmt.Errorf("invalid version %q (examples: 1.2.3, 1.2.3-rc.1)", version)
	}
	return version, nil
}

// debianVersion converts a semantic version so that dpkg sorts a prerelease
// before its release, and a later commit after the tag that it follows. The
// result has no hyphen, which would start a Debian revision.
func debianVersion(version string) string {
	m := semver.FindStringSubmatch(version)
	result, prerelease, metadata := m[1], m[2], m[3]
	commit := describeSuffix.FindString(prerelease)
	if prerelease = strings.TrimSuffix(prerelease, commit); prerelease != "" {
		result += "~" + prerelease[1:]
	}
	if commit != "" {
		result += "+" + commit[1:]
	}
	return strings.ReplaceAll(result+metadata, "-", ".")
}

// imageTag converts a version to a container image tag, which cannot contain a plus sign.
func imageTag(version string) string { return strings.ReplaceAll(version, "+", "_") }
