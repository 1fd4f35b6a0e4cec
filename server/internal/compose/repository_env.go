package compose

import (
	"cmp"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"
)

// boundedEnvFormat is the name under which [repository.parseEnv] is registered
// with compose-go.
const boundedEnvFormat = "bounded"

// parseEnv parses an env file into vars. A variable can refer to earlier ones, so a
// few lines can expand to any size. parseEnv therefore returns [errTooLarge] once the
// total bytes read, scanned and substituted for the project exceed [maxExpandedBytes].
func (r *repository) parseEnv(
	file io.Reader, name string, vars map[string]string, lookup func(string) (string, bool),
) error {
	content, err := readLimited(file, name)
	if err != nil {
		return err
	}
	work := &r.expansion
	work.bytes += len(content)
	if work.addScanCost(content); work.bytes > maxExpandedBytes {
		return errTooLarge
	}
	err = dotenv.ParseWithFormat(strings.NewReader(content), name, vars, func(key string) (string, bool) {
		value, ok := lookup(key)
		if !ok {
			value, ok = vars[key]
		}
		if work.bytes += len(value); work.bytes > maxExpandedBytes {
			return "", true
		}
		return value, ok
	}, dotenv.DotEnv)
	if work.bytes > maxExpandedBytes {
		return errTooLarge
	}
	return err
}

// readEnv returns a copy of env with the variables from the named files in dir
// added. Values in env take precedence. If names is empty, it reads .env if that
// file exists.
func (r *repository) readEnv(env types.Mapping, dir string, names []string) (types.Mapping, error) {
	optional := len(names) == 0
	if optional {
		names = []string{".env"}
	}
	vars := types.Mapping{}
	for _, name := range names {
		if name == os.DevNull {
			continue
		}
		path, err := r.resolve(dir, name)
		if err != nil {
			return nil, err
		}
		if info, err := os.Stat(path); optional && (err != nil || info.IsDir()) {
			continue
		}
		if err := r.readEnvFile(path, vars, env); err != nil {
			return nil, err
		}
	}
	return env.Clone().Merge(vars), nil
}

func (r *repository) readEnvFile(path string, vars, env types.Mapping) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(r.parseEnv(file, path, vars, env.Resolve), file.Close())
}

// limitEnvAndLabelFiles applies the [maxExpandedBytes] limit to a service's env_file and
// label_file entries. It changes the format of dotenv files so that compose-go parses
// them with [repository.parseEnv], and counts the other files toward the limit now.
// The paths must already be resolved.
func (r *repository) limitEnvAndLabelFiles(s *types.ServiceConfig) error {
	for i, file := range s.EnvFiles {
		if cmp.Or(file.Format, dotenv.DotEnv) == dotenv.DotEnv {
			s.EnvFiles[i].Format = boundedEnvFormat
		} else if info, err := os.Stat(file.Path); err == nil {
			if r.expansion.bytes += int(info.Size()); r.expansion.bytes > maxExpandedBytes {
				return errTooLarge
			}
		}
	}
	// Label files have no format setting that could select the bounded parser, so
	// parse them here to check their cost before compose-go parses them.
	labels := types.Mapping{}
	for _, path := range s.LabelFiles {
		vars := types.Mapping{}
		if err := r.readEnvFile(path, vars, labels); err != nil {
			return err
		}
		labels = vars.Merge(labels)
	}
	return nil
}
