package state

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// formatPrefix starts the name of an empty file, such as format-2, that marks the
// format of the state directory. The number is in the name so that it cannot be
// corrupted. Launchers of every version read it, so the naming must not change.
const formatPrefix = "format-"

// ErrUnsupportedFormat is returned for a state directory that another version of
// the agent has migrated to a format that this version cannot read.
var ErrUnsupportedFormat = errors.New("unsupported state format")

// Formats returns the state formats that this version can read.
//
// A change that older versions would misread needs a new format. The version that
// introduces it must keep using the old format until its upgrade is confirmed,
// because until then the launcher may roll back to the previous version. Only
// afterward may it create the marker and migrate.
func Formats() []int { return []int{1} }

// Format returns the format of the state directory at path: the highest number that
// has a marker, or 1 if there is none.
func Format(path string) (int, error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return 0, fmt.Errorf("read state directory: %w", err)
	}
	format := 1
	for _, e := range entries {
		if number, ok := strings.CutPrefix(e.Name(), formatPrefix); ok {
			if n, err := strconv.Atoi(number); err == nil {
				format = max(format, n)
			}
		}
	}
	return format, nil
}

func checkFormat(path string) error {
	format, err := Format(path)
	if err != nil || slices.Contains(Formats(), format) {
		return err
	}
	return fmt.Errorf("%w: %s has format %d, but this agent reads only %v; install a newer version of beckon-agent",
		ErrUnsupportedFormat, path, format, Formats())
}
