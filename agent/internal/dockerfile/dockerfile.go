// Package dockerfile finds the images that a Dockerfile references, and rewrites the
// Dockerfile to reference other images. It does no I/O.
package dockerfile

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
)

// Options holds the values that variables in FROM instructions depend on.
type Options struct {
	Args           map[string]string // build arguments
	BuildPlatform  string            // the builder's platform, such as linux/amd64
	TargetPlatform string            // the platform of the image to build
}

// Image is an image that a Dockerfile reads.
type Image struct {
	Reference string // with variables expanded
	Platform  string
}

// File is a parsed Dockerfile.
type File struct {
	// Frontend is the BuildKit frontend image that the build must use instead of the
	// image in the file's syntax directive. It is empty if there is no directive.
	Frontend string

	lines []string
	uses  []imageUse
}

// imageUse is one reference to an image or a stage.
type imageUse struct {
	Image
	node    *parser.Node // the instruction
	isImage bool         // false for a stage and for scratch
}

// Parse finds the images of the FROM, COPY --from and RUN --mount=from
// instructions in all stages. Errors include the line number.
//
// It rejects a syntax directive other than Docker's own, because a custom frontend
// controls which images and caches a build reads.
func Parse(content []byte, opts Options) (*File, error) {
	frontend, err := selectFrontend(content)
	if err != nil {
		return nil, err
	}
	ast, err := parser.Parse(bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	s := scanner{opts: opts, lexer: shell.NewLex(ast.EscapeToken)}
	s.env = slices.Concat(platformArgs("BUILD", opts.BuildPlatform), platformArgs("TARGET", opts.TargetPlatform))
	for _, node := range ast.AST.Children {
		if err := s.scan(node); err != nil {
			return nil, fmt.Errorf("line %d: %w", node.StartLine, err)
		}
	}
	if len(s.stages) == 0 {
		return nil, errors.New("it has no FROM instruction")
	}
	for i, u := range s.uses {
		if !isInstruction(u.node, "from") { // COPY and RUN may refer to a later stage
			_, err := strconv.Atoi(u.Reference)
			u.isImage = err != nil && s.isImage(u.Reference)
			s.uses[i] = u
		}
		if _, err := reference.ParseAnyReference(u.Reference); u.isImage && err != nil {
			return nil, fmt.Errorf("line %d: %.300q is neither a stage nor a valid image reference",
				u.node.StartLine, u.Reference)
		}
	}
	return &File{Frontend: frontend, lines: strings.Split(string(content), "\n"), uses: s.uses}, nil
}

// supportedFrontendTag matches docker/dockerfile 1.4 and later. Earlier releases
// ignore the options that limit a build's memory and separate its cache.
var supportedFrontendTag = regexp.MustCompile(`^1\.([4-9]|[1-9]\d+)(\.\d+)?(-labs)?$`)

// selectFrontend returns the release of docker/dockerfile that the syntax directive
// names. If that release is unsupported, it returns the latest release, which is
// backward compatible. It ignores a digest, which could refer to any release.
func selectFrontend(content []byte) (image string, err error) {
	frontend, _, _, found := parser.DetectSyntax(content)
	if !found {
		return "", nil
	}
	official := []string{"docker/dockerfile", "docker/dockerfile-upstream"}
	ref, err := reference.ParseNormalizedNamed(frontend)
	if err != nil || !slices.Contains(official, reference.FamiliarName(ref)) {
		return "", fmt.Errorf("the frontend %.300q is not allowed: "+
			"remove the syntax directive or use docker/dockerfile", frontend)
	}
	tag := "1"
	if tagged, ok := ref.(reference.Tagged); ok {
		if supportedFrontendTag.MatchString(tagged.Tag()) {
			tag = tagged.Tag()
		} else if strings.HasSuffix(tagged.Tag(), "labs") {
			tag = "1-labs"
		}
	}
	return "docker.io/docker/dockerfile:" + tag, nil
}

// Images returns the distinct images that the Dockerfile reads, in order.
func (f *File) Images() (images []Image) {
	for _, u := range f.uses {
		if u.isImage && !slices.Contains(images, u.Image) {
			images = append(images, u.Image)
		}
	}
	return images
}

// Rewrite returns the Dockerfile with the given images replaced, preserving line
// numbers. It also expands the variables in the name of every FROM instruction,
// so that the engine reads exactly the images that [File.Images] returned.
func (f *File) Rewrite(replacements map[Image]string) ([]byte, error) {
	lines := slices.Clone(f.lines)
	replaced := map[imageUse]bool{}
	for _, u := range f.uses {
		instruction := lines[u.node.StartLine-1 : u.node.EndLine]
		name, ok := replacements[u.Image]
		switch {
		case isInstruction(u.node, "from"):
			if !ok || !u.isImage {
				name = u.Reference
			}
			words := slices.Concat([]string{"FROM"}, u.node.Flags, []string{name}, arguments(u.node)[1:])
			clear(instruction)
			instruction[0] = strings.Join(words, " ")
		case ok && u.isImage && !replaced[u]:
			if replaced[u] = replaceFlag(instruction, u.Reference, name); !replaced[u] {
				return nil, fmt.Errorf("line %d: write from=%s on a single line", u.node.StartLine, u.Reference)
			}
		}
	}
	return []byte(strings.Join(lines, "\n")), nil
}

// replaceFlag replaces from=old with from=name in lines, and reports whether it found
// a match.
func replaceFlag(lines []string, old, name string) (found bool) {
	flag := regexp.MustCompile(`((?i:from)=["']?)` + regexp.QuoteMeta(old) + `([\s,"'\\]|$)`)
	for i, line := range lines {
		lines[i] = flag.ReplaceAllString(line, "${1}"+name+"${2}")
		found = found || lines[i] != line
	}
	return found
}

// scanner holds the state of one Parse call.
type scanner struct {
	opts   Options
	lexer  *shell.Lex
	env    []string // global arguments as NAME=VALUE; the last one wins
	stages []string // lowercase names of the stages so far; empty if unnamed
	uses   []imageUse
}

func (s *scanner) scan(node *parser.Node) error {
	switch {
	case isInstruction(node, "arg") && len(s.stages) == 0:
		return s.scanGlobalArg(node)
	case isInstruction(node, "from"):
		return s.scanFrom(node)
	}
	flags := node.Flags
	if isInstruction(node, "onbuild") && node.Next != nil && len(node.Next.Children) > 0 {
		flags = node.Next.Children[0].Flags
	}
	for _, flag := range flags {
		fields := []string{strings.TrimPrefix(flag, "--")}
		if mount, ok := strings.CutPrefix(flag, "--mount="); ok {
			var err error
			if fields, err = csv.NewReader(strings.NewReader(mount)).Read(); err != nil {
				return fmt.Errorf("invalid --mount flag: %w", err)
			}
		}
		for _, field := range fields {
			if key, value, _ := strings.Cut(field, "="); strings.EqualFold(key, "from") && value != "" {
				s.uses = append(s.uses, imageUse{Image: Image{value, s.opts.TargetPlatform}, node: node})
			}
		}
	}
	return nil
}

func (s *scanner) scanGlobalArg(node *parser.Node) error {
	for _, arg := range arguments(node) {
		name, defaultValue, hasDefault := strings.Cut(arg, "=")
		value, given := s.opts.Args[name]
		if !given && hasDefault {
			var err error
			if value, err = s.expand(defaultValue); err != nil {
				return err
			}
		}
		if given || hasDefault {
			s.env = append(s.env, name+"="+value)
		}
	}
	return nil
}

func (s *scanner) scanFrom(node *parser.Node) error {
	args := arguments(node)
	if len(args) != 1 && len(args) != 3 {
		return errors.New("expected FROM IMAGE [AS NAME]")
	}
	name, err := s.expand(args[0])
	if err != nil {
		return err
	}
	if name == "" {
		return fmt.Errorf("FROM %s is empty: set the build argument or give it a default", args[0])
	}
	platform := ""
	for _, flag := range node.Flags {
		value, ok := strings.CutPrefix(flag, "--platform=")
		if !ok || len(strings.Fields(flag)) != 1 {
			return fmt.Errorf("invalid flag %q: expected --platform=OS/ARCH", flag)
		}
		if platform, err = s.expand(value); err != nil {
			return err
		}
	}
	image := Image{name, cmp.Or(platform, s.opts.TargetPlatform)}
	s.uses = append(s.uses, imageUse{Image: image, node: node, isImage: s.isImage(name)})
	stage := ""
	if len(args) == 3 {
		stage = strings.ToLower(args[2])
	}
	s.stages = append(s.stages, stage)
	return nil
}

func (s *scanner) isImage(name string) bool {
	return name != "scratch" && !slices.Contains(s.stages, strings.ToLower(name))
}

func (s *scanner) expand(word string) (string, error) {
	value, _, err := s.lexer.ProcessWord(word, shell.EnvsFromSlice(s.env))
	return value, err
}

// platformArgs returns the predefined arguments that describe a platform.
func platformArgs(prefix, platform string) []string {
	parts := append(strings.Split(platform, "/"), "", "")
	return []string{
		prefix + "PLATFORM=" + platform,
		prefix + "OS=" + parts[0], prefix + "ARCH=" + parts[1], prefix + "VARIANT=" + parts[2],
	}
}

func isInstruction(node *parser.Node, instruction string) bool {
	return strings.EqualFold(node.Value, instruction)
}

func arguments(node *parser.Node) (args []string) {
	for n := node.Next; n != nil; n = n.Next {
		args = append(args, n.Value)
	}
	return args
}
