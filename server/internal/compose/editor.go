package compose

import (
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"go.yaml.in/yaml/v4"
)

// Problem is one error in a Compose document.
type Problem struct {
	Line    int // starting at 1, or 0 if unknown
	Message string
}

var (
	linePattern    = regexp.MustCompile(`\b(?:line |L)(\d+)[:.,]`)
	keyPathPattern = regexp.MustCompile(
		`\b(?:services|volumes|networks|configs|secrets|include|x-beckon)\b[\w.\[\]-]*`)
	servicePattern    = regexp.MustCompile(`\bservice "([^"]+)"`)
	leadingKeyPattern = regexp.MustCompile(`^ *([^ :]+): `)
)

// Locate splits an error message about a document into its problems, and finds
// the line that each refers to. It parses the message text because the errors come
// from three sources: the YAML parser, the Compose library and spec validation.
func Locate(document, message string) (problems []Problem) {
	var root yaml.Node
	if len(document) > api.MaxBody || yaml.Unmarshal([]byte(document), &root) != nil || len(root.Content) == 0 {
		root.Content = []*yaml.Node{{}}
	}
	for text := range strings.Lines(strings.TrimPrefix(message, multipleProblemsHeading)) {
		p := Problem{Message: strings.TrimSpace(text)}
		if matches := linePattern.FindAllStringSubmatch(text, -1); matches != nil {
			p.Line, _ = strconv.Atoi(matches[len(matches)-1][1])
		} else {
			p.Line = findLine(root.Content[0], mentionedPath(text)+".")
		}
		if p.Message != "" {
			problems = append(problems, p)
		}
	}
	return problems
}

// mentionedPath returns the key that a message is about, such as
// "services.web.ports.0", or "".
func mentionedPath(message string) string {
	path := keyPathPattern.FindString(message)
	if m := servicePattern.FindStringSubmatch(message); m != nil && !strings.Contains(path, ".") {
		path = "services." + m[1]
	}
	if m := leadingKeyPattern.FindStringSubmatch(message); m != nil {
		path = m[1]
	}
	return strings.NewReplacer("[", ".", "]", "").Replace(path)
}

// findLine returns the line of the deepest existing node on path, or 0. Each
// element of path is followed by a dot.
func findLine(n *yaml.Node, path string) int {
	for i, child := range n.Content {
		name, value := strconv.Itoa(i), child
		if n.Kind == yaml.MappingNode {
			if i%2 == 1 {
				continue
			}
			name, value = child.Value, n.Content[i+1]
		}
		if rest, ok := strings.CutPrefix(path, name+"."); ok {
			return max(child.Line, findLine(value, rest))
		}
	}
	return 0
}

var singleQuotedPattern = regexp.MustCompile(`^[\w .-]+= *'[^']*' *(#.*)?$`)

// ParseVariables parses NAME=VALUE lines, with the quoting and comments of a
// .env file. Each line is parsed separately and cannot refer to other variables,
// so untrusted input cannot expand without bound.
func ParseVariables(text string) (map[string]string, error) {
	variables := map[string]string{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if strings.Contains(line, "$") && !singleQuotedPattern.MatchString(line) {
			return nil, fmt.Errorf("line %d: put a value that contains $ in single quotes", i+1)
		}
		parsed, err := dotenv.UnmarshalWithLookup(line, nil)
		if !strings.Contains(line, "=") || err != nil || len(parsed) != 1 {
			return nil, fmt.Errorf("line %d: expected NAME=VALUE", i+1)
		}
		maps.Copy(variables, parsed)
	}
	return variables, nil
}
