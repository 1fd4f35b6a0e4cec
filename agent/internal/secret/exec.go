package secret

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/api"
)

// Exec replaces the current process with command, adding the values of the
// named secret sets to its environment. Later sets override earlier ones. The
// values are passed only through the environment. Exec returns only on failure,
// in which case nothing was run.
func Exec(ctx context.Context, dir localapi.PublicDir, sets, command []string) error {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return fmt.Errorf("find executable: %w", err)
	}
	res, err := localapi.Call(ctx, dir, ReadEndpoint, ReadRequest{Sets: sets, Command: filepath.Base(command[0])})
	if err != nil {
		return err
	}
	err = syscall.Exec(path, command, environment(os.Environ(), res.Sets))
	if errors.Is(err, syscall.E2BIG) {
		return fmt.Errorf("start %s: arguments and environment exceed the system's size limit", command[0])
	}
	return fmt.Errorf("start %s: %w", command[0], err)
}

// environment returns base with the values of sets added. Variables with the
// same name are removed, because most programs use the first of two duplicates.
func environment(base []string, sets []api.SecretSet) []string {
	values := map[string]string{}
	for _, set := range sets {
		maps.Copy(values, set.Values)
	}
	env := slices.DeleteFunc(base, func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		_, overridden := values[name]
		return overridden
	})
	for name, value := range values {
		env = append(env, name+"="+value)
	}
	return env
}

// SwitchUser sets the process's user, groups, HOME, USER and LOGNAME to those
// of account, a user name or numeric ID. Switching to a different user requires
// root.
func SwitchUser(account string) error {
	target, err := user.Lookup(account)
	if err != nil {
		if target, err = user.LookupId(account); err != nil {
			return fmt.Errorf("unknown user %s", account)
		}
	}
	groups, err := target.GroupIds()
	if err != nil {
		return fmt.Errorf("look up the groups of %s: %w", account, err)
	}
	ids := make([]int, 2+len(groups))
	for i, text := range append([]string{target.Uid, target.Gid}, groups...) {
		if ids[i], err = strconv.Atoi(text); err != nil {
			return fmt.Errorf("look up user %s: %w", account, err)
		}
	}
	if ids[0] == os.Geteuid() {
		return nil
	}
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root can run a command as another user; omit --as or use sudo")
	}
	err = errors.Join(syscall.Setgroups(ids[2:]), syscall.Setgid(ids[1]))
	if err == nil {
		err = syscall.Setuid(ids[0])
	}
	for name, value := range map[string]string{
		"HOME": target.HomeDir, "USER": target.Username, "LOGNAME": target.Username,
	} {
		err = errors.Join(err, os.Setenv(name, value))
	}
	if err != nil {
		return fmt.Errorf("switch to user %s: %w", account, err)
	}
	return nil
}
