package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"
)

// Limits on an untrusted Compose file, after expanding aliases and variables.
// compose-go takes quadratic time in the number of aliases, keys and list items.
const (
	maxExpandedBytes = 8 << 20
	maxYAMLNodes     = 30_000
	maxAliases       = 1000
	maxListItems     = 1000
	maxDepth         = 32
	maxMappingKeys   = 2000
	maxKeyPathBytes  = 1200 // total length of a value's parent keys
)

var errTooLarge = errors.New("the document is too large after expanding aliases and variables")

// LoadDocument loads an untrusted Compose file, such as one sent to the API.
// It never accesses the file system, the process environment or the network:
// variables is the entire environment, and keys that refer to files are refused.
// If name is empty, the document must have one. Errors are as for [LoadFiles].
func LoadDocument(
	ctx context.Context, name, document string, variables map[string]string,
) (*Project, error) {
	return captureComposeDiagnostics(ctx, func(r *report) (*Project, error) {
		if err := errors.Join(checkAppName(name), new(yamlSize).addDocument(document)); err != nil {
			return nil, err
		}
		// compose-go gets the variables only through the interpolator, which
		// bounds their expansion. It stores the project name in Environment.
		details := types.ConfigDetails{
			ConfigFiles: []types.ConfigFile{{Filename: "the document", Content: []byte(document)}},
			Environment: types.Mapping{},
		}
		model, err := loadModel(ctx, details, func(o *loader.Options) {
			o.SetProjectName(name, name != "")
			// Skipped keys remain in the model, where checkKeys refuses them.
			o.SkipInclude, o.SkipExtends = true, true
			o.Interpolate.Substitute = (&interpolator{variables: variables}).substitute
		})
		if err != nil {
			return nil, err
		}
		c := converter{report: r, env: details.Environment.Merge(variables)}
		return c.convert(model, nil), nil
	})
}

// interpolator substitutes variables. It fails once it has scanned and substituted
// more than [maxExpandedBytes] in total.
type interpolator struct {
	variables map[string]string
	bytes     int // total bytes scanned and substituted so far
}

func (in *interpolator) substitute(value string, builtin template.Mapping) (string, error) {
	if in.bytes > maxExpandedBytes {
		return "", nil // The load has already failed.
	}
	if in.addScanCost(value); in.bytes > maxExpandedBytes {
		return "", errTooLarge
	}
	result, err := substitute(value, func(name string) (string, bool) {
		found, ok := builtin(name)
		if !ok {
			found, ok = in.variables[name]
		}
		if in.bytes += len(found); in.bytes > maxExpandedBytes {
			return "", true
		}
		return found, ok
	})
	if in.bytes > maxExpandedBytes {
		return "", errTooLarge
	}
	return result, err
}

// addScanCost adds to in.bytes an estimate of how many bytes compose-go reads to find
// the ${...} variable references in text. compose-go rescans the rest of the line for
// each reference, so a line costs its length times its number of references.
func (in *interpolator) addScanCost(text string) {
	for line := range strings.Lines(text) {
		in.bytes += len(line) * strings.Count(strings.ReplaceAll(line, "$$", ""), "${")
	}
}

// addDocument adds the expanded size of text to s. It returns an error unless text is
// a single YAML document and s stays within the size limits.
func (s *yamlSize) addDocument(text string) error {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var root yaml.Node
	if err := decoder.Decode(&root); errors.Is(err, io.EOF) {
		return errors.New("the Compose document is empty")
	} else if err != nil {
		return fmt.Errorf("parse the Compose document: %w", err)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return errors.New("expected a single YAML document; merge the parts separated by ---")
	}
	return s.add(&root, 0, 0)
}

// yamlSize is the size of a YAML tree with its aliases expanded.
type yamlSize struct{ nodes, bytes, aliases int }

func (s *yamlSize) add(n *yaml.Node, depth, pathBytes int) error {
	s.nodes++
	s.bytes += len(n.Value)
	if s.nodes > maxYAMLNodes || s.bytes > maxExpandedBytes || depth > maxDepth || pathBytes > maxKeyPathBytes {
		return errTooLarge
	}
	switch n.Kind {
	case yaml.AliasNode:
		if s.aliases++; s.aliases > maxAliases {
			return errTooLarge
		}
		return s.add(n.Alias, depth+1, pathBytes)
	case yaml.SequenceNode:
		if len(n.Content) > maxListItems {
			return fmt.Errorf("line %d: list has more than %d items", n.Line, maxListItems)
		}
	case yaml.MappingNode:
		if err := checkMapping(n); err != nil {
			return err
		}
	}
	for i, child := range n.Content {
		childPath := pathBytes
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			childPath += len(n.Content[i-1].Value)
		}
		if err := s.add(child, depth+1, childPath); err != nil {
			return err
		}
	}
	return nil
}

// checkMapping rejects mappings that would be expensive to decode. The decoder
// compares every pair of keys and creates an error for each duplicate.
func checkMapping(n *yaml.Node) error {
	if len(n.Content) > 2*maxMappingKeys {
		return fmt.Errorf("line %d: mapping has more than %d keys", n.Line, maxMappingKeys)
	}
	seen := map[string]bool{}
	for i := 0; i < len(n.Content); i += 2 {
		key := n.Content[i]
		if key.Kind != yaml.ScalarNode {
			return fmt.Errorf("line %d: a key must be a string", key.Line)
		}
		if seen[key.Value] {
			return fmt.Errorf("line %d: duplicate key %q", key.Line, key.Value)
		}
		seen[key.Value] = true
	}
	return nil
}
