// Package version reports the version of this Beckon build.
package version

import (
	"bytes"
	"io"
	"regexp"
	"strings"
)

// stamp is the version in a form that [Find] can locate in the binary, even if it
// is stripped or built for another platform. The linker sets it; see [LinkerFlag].
var stamp string

const (
	stampPrefix = "beckon-version:"
	maxStamp    = 128 // bytes
)

// devVersion is used if the linker sets no version.
const devVersion = "0.0.0-dev"

var (
	semver       = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$`)
	invalidChars = regexp.MustCompile(`[^0-9A-Za-z.-]+`)
)

// String returns the semantic version without a leading "v". A value that is
// not a semantic version, such as a commit hash, becomes "0.0.0-dev+<value>".
func String() string {
	// Avoid referring to stampPrefix here, so that the prefix appears in the agent's
	// binary only as part of the stamp.
	if parts := strings.Split(stamp, ":"); len(parts) == 3 {
		return normalize(parts[1])
	}
	return devVersion
}

// LinkerFlag returns the value for "go build -ldflags" that stamps a binary with
// version v. The Makefile uses the same flag.
func LinkerFlag(v string) string {
	return "-X github.com/beckon-fleet/beckon/internal/version.stamp=" + stampPrefix + v + ":"
}

// Find reads a binary and returns the version that [String] reports when the binary
// runs, or "" if it has no stamp. The only errors are those of r.
func Find(r io.Reader) (string, error) {
	buf := make([]byte, 64<<10)
	kept := 0 // bytes carried over, in case a stamp spans two reads
	for {
		n, err := io.ReadFull(r, buf[kept:])
		if v, ok := findStamp(buf[:kept+n]); ok {
			return normalize(v), nil
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return "", nil
		} else if err != nil {
			return "", err
		}
		kept = copy(buf, buf[len(buf)-maxStamp:])
	}
}

func findStamp(data []byte) (string, bool) {
	for {
		_, rest, ok := bytes.Cut(data, []byte(stampPrefix))
		if !ok {
			return "", false
		}
		v, _, ok := bytes.Cut(rest[:min(len(rest), maxStamp-len(stampPrefix))], []byte(":"))
		if ok && !bytes.ContainsFunc(v, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return string(v), true
		}
		data = rest
	}
}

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
