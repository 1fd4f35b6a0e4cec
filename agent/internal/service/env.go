package service

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

const envHeader = `# Environment of beckon-agent.service. "beckon-agent run --help" lists the variables.
# To apply a change, run "systemctl restart beckon-agent".
`

// parseVariables parses the single-line assignments of a systemd environment
// file. See EnvironmentFile in systemd.exec(5).
func parseVariables(text string) map[string]string {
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
	if n := len(value); n >= 2 && value[0] == value[n-1] {
		switch value[0] {
		case '\'':
			value = value[1 : n-1]
		case '"':
			value = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, "$", "\\`", "`").Replace(value[1 : n-1])
		}
	}
	return name, value, true
}

// setVariables returns an environment file in which the variables have the given
// values, which must not contain newlines. All other lines are preserved.
func setVariables(text string, variables map[string]string) string {
	text = cmp.Or(text, envHeader)
	current := parseVariables(text)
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
