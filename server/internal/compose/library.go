package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/interpolation"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"github.com/beckon-fleet/beckon/api"
)

// composeGoMu serializes loads, because compose-go reports warnings, such as unset
// variables, only through the global logrus logger.
var composeGoMu sync.Mutex

// captureComposeDiagnostics calls load, which may use compose-go, and adds
// compose-go's log messages, errors and panics to the report.
func captureComposeDiagnostics(ctx context.Context, load func(*report) (*Project, error)) (*Project, error) {
	composeGoMu.Lock()
	defer composeGoMu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	dotenv.RegisterFormat("raw", parseRawEnv)
	var r report
	logger := logrus.StandardLogger()
	defer logger.SetOutput(logger.Out)
	logger.SetOutput(io.Discard)
	hooks := logger.ReplaceHooks(logrus.LevelHooks{logrus.WarnLevel: {warningHook{&r}}})
	defer logger.ReplaceHooks(hooks)

	project, err := catchPanic(func() (*Project, error) { return load(&r) })
	if err != nil {
		message := castErrorPrefix.ReplaceAllString(err.Error(), "$1: ")
		r.problems = append(r.problems, portTypeError.ReplaceAllString(message, `must be a list, such as ["8080:80"]`))
	}
	if len(r.problems) > 0 {
		// An unset variable is often the cause of a problem.
		for _, warning := range r.warnings {
			if strings.Contains(warning, "variable is not set") {
				r.problems = append(r.problems, "warning: "+warning)
			}
		}
		return nil, r.err()
	}
	project.Warnings = summarize(r.warnings)
	return project, nil
}

// castErrorPrefix matches the text that compose-go adds to an error from one of
// the cast (type conversion) functions that loadModel registers.
var castErrorPrefix = regexp.MustCompile(
	`error while interpolating (\S+?)(?:\.\[\])?: failed to cast to expected type: `)

var portTypeError = regexp.MustCompile(`invalid type (?:string|int) for port`)

type warningHook struct{ report *report }

func (warningHook) Levels() []logrus.Level { return []logrus.Level{logrus.WarnLevel} }

func (h warningHook) Fire(entry *logrus.Entry) error {
	h.report.warnings = append(h.report.warnings, entry.Message)
	return nil
}

var errMalformed = errors.New("malformed Compose file")

// catchPanic turns a panic into errMalformed. compose-go makes many unchecked
// type assertions about its input.
func catchPanic[T any](f func() (T, error)) (result T, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: %v", errMalformed, cause)
		}
	}()
	return f()
}

// loadModel parses, interpolates and merges files. It leaves relative paths
// relative to the project directory, and does not validate the result.
func loadModel(
	ctx context.Context, details types.ConfigDetails, configure func(*loader.Options),
) (map[string]any, error) {
	load := func(validate bool) (map[string]any, error) {
		return catchPanic(func() (map[string]any, error) {
			return loader.LoadModelWithContext(ctx, details, func(o *loader.Options) {
				o.SkipValidation, o.SkipNormalization, o.ResolvePaths = !validate, true, false
				o.Interpolate.Substitute = substitute
				// compose-go calls these cast functions on each value after interpolation
				// and before parsing, even in included and extended files.
				casts := maps.Clone(o.Interpolate.TypeCastMapping)
				casts["*.*.ports.*"] = limitPorts()
				casts["services.*.volumes.*"] = checkShortMount
				casts["services.*.volumes.*.source"] = replaceTildeWithMarker
				o.Interpolate.TypeCastMapping = casts
			}, configure)
		})
	}
	// compose-go's validation stops at the first problem, so it serves only to
	// explain a panic.
	model, err := load(false)
	if errors.Is(err, errMalformed) {
		return load(true)
	}
	return model, err
}

// substitute interpolates a value. Its errors omit the value, which may be a
// password.
func substitute(value string, lookup template.Mapping) (string, error) {
	result, err := template.Substitute(value, lookup)
	if _, ok := errors.AsType[*template.InvalidTemplateError](err); ok {
		return "", errors.New("invalid variable reference; write $$ for a literal $")
	}
	return result, err
}

// homeMarker replaces a leading ~ in a mount source. It looks absolute, which
// stops compose-go from substituting the local home directory.
const homeMarker = "/<home>"

func replaceTildeWithMarker(source string) (any, error) {
	if rest, ok := strings.CutPrefix(source, "~"); ok {
		return homeMarker + "/" + strings.TrimPrefix(rest, "/"), nil
	}
	return source, nil
}

var (
	driveLetter = regexp.MustCompile(`^[a-zA-Z]:/[^:]*(:[^/]*)?$`)
	mountOption = regexp.MustCompile(`^(r[ow]|[zZ]|nocopy|r?(private|shared|slave)|cached|delegated|consistent)$`)
)

// checkShortMount is a compose-go cast function for the short mount syntax,
// SOURCE:TARGET:OPTIONS. It reports mistakes that compose-go would accept.
func checkShortMount(mount string) (any, error) {
	if driveLetter.MatchString(mount) {
		return nil, fmt.Errorf("the volume name %q is read as a Windows drive; use a longer name", mount[:1])
	}
	if parts := strings.Split(mount, ":"); len(parts) == 3 {
		for option := range strings.SplitSeq(parts[2], ",") {
			if !mountOption.MatchString(option) {
				logrus.Warnf("mount at %.100s: ignored unknown option %.40q", parts[1], option)
				break
			}
		}
	}
	return replaceTildeWithMarker(mount)
}

// maxRangePorts bounds the total number of ports in a project's port ranges.
const maxRangePorts = 2000

var portRange = regexp.MustCompile(`(\d+)-\+?(\d+)`)

// limitPorts returns a compose-go cast function that counts ports before
// their ranges are expanded.
func limitPorts() interpolation.Cast {
	total := 0
	return func(port string) (any, error) {
		if m := portRange.FindStringSubmatch(port[strings.LastIndex(port, ":")+1:]); m != nil {
			// compose-go reports numbers that are out of range.
			first, _ := strconv.ParseUint(m[1], 10, 16)
			last, _ := strconv.ParseUint(m[2], 10, 16)
			if total += max(0, int(last)-int(first)+1); total > maxRangePorts {
				return nil, fmt.Errorf("port ranges cover more than %d ports; use network_mode: host",
					maxRangePorts)
			}
		}
		_, err := types.ParsePortConfig(port) // a later error would not name the service
		return port, err
	}
}

// parseRawEnv parses an env_file with "format: raw", whose values are literal.
func parseRawEnv(r io.Reader, _ string, env map[string]string, lookup func(string) (string, bool)) error {
	content, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	for line := range strings.Lines(strings.TrimPrefix(string(content), "\ufeff")) {
		line = strings.TrimLeft(strings.TrimRight(line, "\r\n"), " \t")
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			value, ok = lookup(name)
		}
		if ok {
			env[name] = value
		}
	}
	return nil
}

// checkAppName checks an app name that the user chose, if any.
func checkAppName(name string) error {
	if name != "" && !api.ValidName(name) {
		return fmt.Errorf("invalid app name %q: use up to 40 lowercase letters, digits and hyphens", name)
	}
	return nil
}
