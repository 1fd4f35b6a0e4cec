package servercli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/envfile"
	urfave "github.com/urfave/cli/v2"
)

// The settings file and the default data directory of beckon.service.
const (
	serviceEnvFile = "/etc/beckon/server.env"
	serviceDataDir = "/var/lib/beckon"
)

// MaintenanceAction wraps the action of a command that accesses the server's data
// directly, so that the command uses the settings of beckon.service by default.
func MaintenanceAction(action urfave.ActionFunc) urfave.ActionFunc {
	return func(c *urfave.Context) error {
		if err := applyServiceSettings(c, serviceEnvFile); err != nil {
			return err
		}
		return action(c)
	}
}

// applyServiceSettings fills in unset flags and environment variables from the
// service's settings in envFile, unless --data selects another server's data.
func applyServiceSettings(c *urfave.Context, envFile string) error {
	dir := c.String("data")
	text, err := os.ReadFile(envFile)
	switch {
	case err != nil && dir != "":
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return cmdline.Usagef("--data is required, because %s does not exist", envFile)
	case err != nil:
		return cmdline.WithHint(cmdline.Usagef("read the server's settings: %v", err),
			"run this command as root, or pass --data")
	}
	settings := envfile.Parse(string(text))
	settings["BECKON_DATA"] = cmp.Or(settings["BECKON_DATA"], serviceDataDir)
	if abs, _ := filepath.Abs(dir); dir != "" && abs != filepath.Clean(settings["BECKON_DATA"]) {
		return nil
	}
	for _, flag := range c.Command.Flags {
		name := flag.Names()[0]
		if value := settings[envName(name)]; value != "" && c.String(name) == "" {
			err = errors.Join(err, c.Set(name, value))
		}
	}
	for key, value := range settings { // such as S3 credentials
		if _, set := os.LookupEnv(key); !set {
			err = errors.Join(err, os.Setenv(key, value))
		}
	}
	return err
}

// AsDataOwner runs fn as the owner of the data directory if the process is root.
// If fn ran as root, it could create files that the server cannot open, such as
// SQLite's write-ahead log. Callers must open any user-specified files first,
// because the owner may not have access to them.
func AsDataOwner[T any](c *urfave.Context, fn func() (T, error)) (result T, err error) {
	dir := c.String("data")
	var stat syscall.Stat_t
	if os.Geteuid() != 0 || syscall.Stat(dir, &stat) != nil || stat.Uid == 0 {
		return fn()
	}
	gid := os.Getegid()
	groups, err := os.Getgroups()
	if err != nil {
		return result, err
	}
	defer func() {
		err = cmp.Or(err, errors.Join(syscall.Seteuid(0), syscall.Setegid(gid), syscall.Setgroups(groups)))
	}()
	err = errors.Join(syscall.Setgroups(groupsOf(stat.Uid)), syscall.Setegid(int(stat.Gid)),
		syscall.Seteuid(int(stat.Uid)))
	if err == nil {
		_, err = os.Stat(dir)
	}
	if err != nil {
		return result, fmt.Errorf("access %s as its owner, user %d: %w", dir, stat.Uid, err)
	}
	return fn()
}

// groupsOf returns a user's groups, or none if the user has no account.
func groupsOf(uid uint32) (groups []int) {
	account, err := user.LookupId(fmt.Sprint(uid))
	if err != nil {
		return nil
	}
	ids, _ := account.GroupIds()
	for _, id := range ids {
		if gid, err := strconv.Atoi(id); err == nil {
			groups = append(groups, gid)
		}
	}
	return groups
}

// notifyReady reports to systemd that the server has started. It does nothing
// outside a service of Type=notify. See sd_notify(3).
func notifyReady() error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	_, err = conn.Write([]byte("READY=1"))
	return errors.Join(err, conn.Close())
}
