// Package envfile reads and edits systemd environment files. See EnvironmentFile in
// systemd.exec(5).
//
// Unlike a dotenv file, such a file has no variable expansion or trailing comments,
// so a password may contain "$" and "#". Values that span lines are not supported.
package envfile

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	quotedEscape   = regexp.MustCompile("\\\\([\"\\\\`$])")
	unquotedEscape = regexp.MustCompile(`\\(.)`)
)

// Parse returns the variables that text assigns. It ignores all other lines.
func Parse(text string) map[string]string {
	variables := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := parseAssignment(line); ok {
			variables[name] = value
		}
	}
	return variables
}

func parseAssignment(line string) (name, value string, ok bool) {
	name, value, ok = strings.Cut(line, "=")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	if !ok || name == "" || name[0] == '#' || name[0] == ';' {
		return "", "", false
	}
	quoted := len(value) >= 2 && value[0] == value[len(value)-1]
	switch {
	case quoted && value[0] == '\'':
		value = value[1 : len(value)-1]
	case quoted && value[0] == '"':
		value = quotedEscape.ReplaceAllString(value[1:len(value)-1], "$1")
	default:
		value = unquotedEscape.ReplaceAllString(value, "$1")
	}
	return name, value, true
}

// Set returns text with the variables set to the given values, which must not
// contain newlines. All other lines are preserved.
func Set(text string, variables map[string]string) string {
	current := Parse(text)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if current[name] == variables[name] {
			continue
		}
		lines := slices.DeleteFunc(strings.Split(strings.TrimSuffix(text, "\n"), "\n"), func(line string) bool {
			assigned, _, _ := parseAssignment(line)
			return assigned == name
		})
		escaped := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(variables[name])
		text = strings.Join(append(lines, name+`="`+escaped+`"`), "\n") + "\n"
	}
	return text
}
