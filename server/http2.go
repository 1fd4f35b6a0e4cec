package server

import (
	"strconv"
	"strings"
)

// hasHTTP2CrashFix reports whether a Go release has the fix for GO-2026-6617,
// which lets any client crash an HTTP/2 server. It was fixed in 1.26.9 and
// 1.27.2.
func hasHTTP2CrashFix(version string) bool {
	minor, patch, ok := parseGoVersion(version)
	switch {
	case !ok:
		return strings.HasPrefix(version, "devel") // newer than any release
	case minor == 26:
		return patch >= 9
	case minor == 27:
		return patch >= 2
	}
	return minor > 27
}

// parseGoVersion parses a version such as "go1.27.3". A release candidate has
// patch level 0.
func parseGoVersion(version string) (minor, patch int, ok bool) {
	rest, ok := strings.CutPrefix(strings.Fields(version + " ")[0], "go1.")
	if !ok {
		return 0, 0, false
	}
	minorText, patchText, _ := strings.Cut(rest, ".")
	minorText, _, candidate := strings.Cut(minorText, "rc")
	minor, err := strconv.Atoi(minorText)
	if err != nil {
		return 0, 0, false
	}
	if candidate || patchText == "" {
		return minor, 0, true
	}
	patch, err = strconv.Atoi(strings.SplitN(patchText, "-", 2)[0])
	return minor, patch, err == nil
}
