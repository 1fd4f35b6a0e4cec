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

// Exec makes this process the program that command names, with what the sets hold in
// its environment; a later set counts before an earlier one. It returns only when it
// has failed: then nothing was run. The values were nowhere else.
func Exec(ctx context.Context, agent localapi.PublicDir, sets, command []string) error {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return fmt.Errorf("find the program: %w", err)
	}
	given, err := localapi.Call(ctx, agent, ReadEndpoint, ReadRequest{Sets: sets, Command: filepath.Base(command[0])})
	if err != nil {
		return err
	}
	err = syscall.Exec(path, command, environment(os.Environ(), given.Sets))
	if errors.Is(err, syscall.E2BIG) {
		return fmt.Errorf("start %s: its arguments and its environment are too large together for this machine", command[0])
	}
	return fmt.Errorf("start %s: %w", command[0], err)
}

// environment is own with the values of sets, which take the place of what has the
// same name: of two, most programs see the first.
func environment(own []string, sets []api.SecretSet) []string {
	values := map[string]string{}
	for _, set := range sets {
		maps.Copy(values, set.Values)
	}
	env := slices.DeleteFunc(own, func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		_, given := values[name]
		return given
	})
	for name, value := range values {
		env = append(env, name+"="+value)
	}
	return env
}

// SwitchUser makes this process, which is root's, one of another user in all that counts
// for the programs it becomes. who is a name or a number.
func SwitchUser(who string) error {
	to, err := user.Lookup(who)
	if err != nil {
		if to, err = user.LookupId(who); err != nil {
			return fmt.Errorf("this machine has no user %s", who)
		}
	}
	names, err := to.GroupIds()
	if err != nil {
		return fmt.Errorf("look up the groups of %s: %w", who, err)
	}
	ids := make([]int, 2+len(names))
	for i, text := range append([]string{to.Uid, to.Gid}, names...) {
		if ids[i], err = strconv.Atoi(text); err != nil {
			return fmt.Errorf("look up user %s: %w", who, err)
		}
	}
	if ids[0] == os.Geteuid() {
		return nil
	}
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root may run a program as another user: leave out --as, or call this by sudo")
	}
	err = errors.Join(syscall.Setgroups(ids[2:]), syscall.Setgid(ids[1]))
	if err == nil {
		err = syscall.Setuid(ids[0])
	}
	for name, value := range map[string]string{"HOME": to.HomeDir, "USER": to.Username, "LOGNAME": to.Username} {
		err = errors.Join(err, os.Setenv(name, value))
	}
	if err != nil {
		return fmt.Errorf("become user %s: %w", who, err)
	}
	return nil
}
