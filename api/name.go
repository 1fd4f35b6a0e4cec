package api

import (
	"maps"
	"slices"
	"strings"
)

// isIdentifier reports whether s consists of 1 to limit ASCII letters, digits,
// "-" or "_".
func isIdentifier(s string, limit int) bool {
	if s == "" || len(s) > limit {
		return false
	}
	for _, c := range s {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_' {
			return false
		}
	}
	return true
}

// ValidName reports whether s is a valid node or app name: 1 to 40 lowercase
// letters, digits or hyphens, with no hyphen at either end.
func ValidName(s string) bool {
	return isIdentifier(s, 40) && strings.ToLower(s) == s && !strings.ContainsRune(s, '_') &&
		!strings.HasPrefix(s, "-") && !strings.HasSuffix(s, "-")
}

// Labels are up to 32 key-value pairs used to select nodes. A key is 1 to 63
// letters, digits, "-", "_", "." or "/". A value is at most 63 bytes and must
// not contain ",", "=", NUL or line breaks.
type Labels map[string]string

// String formats the labels as comma-separated key=value pairs, sorted by key.
func (l Labels) String() string {
	pairs := make([]string, 0, len(l))
	for _, key := range slices.Sorted(maps.Keys(l)) {
		pairs = append(pairs, key+"="+l[key])
	}
	return strings.Join(pairs, ",")
}

// Validate returns an [Invalid] error if there are too many labels or one is
// malformed.
func (l Labels) Validate() error {
	if len(l) > 32 {
		return Errorf(Invalid, "labels has %d items (maximum: 32)", len(l))
	}
	for key, value := range l {
		if !isLabelKey(key) || len(value) > 63 || strings.ContainsAny(value, "\x00\n\r,=") {
			return Errorf(Invalid,
				"labels: invalid label %q=%q: keys must be 1 to 63 letters, digits or -_./ and "+
					"values at most 63 characters without commas, = or line breaks",
				key, value)
		}
	}
	return nil
}

// ParseLabels parses key=value pairs that are separated by commas, ignoring spaces
// before a key. It returns an [Invalid] error for an invalid or repeated label.
func ParseLabels(text string) (Labels, error) {
	labels := Labels{}
	if text == "" {
		return labels, nil
	}
	for pair := range strings.SplitSeq(text, ",") {
		key, value, ok := strings.Cut(strings.TrimLeft(pair, " "), "=")
		if !ok {
			return nil, Errorf(Invalid, "invalid label %q (example: site=berlin)", Truncate(pair, 128))
		}
		if _, duplicate := labels[key]; duplicate {
			return nil, Errorf(Invalid, "duplicate label %q", Truncate(key, 64))
		}
		labels[key] = value
	}
	return labels, labels.Validate()
}

func isLabelKey(key string) bool {
	return len(key) <= 63 && isIdentifier(strings.NewReplacer(".", "", "/", "").Replace(key), 63)
}
