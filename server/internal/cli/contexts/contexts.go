// Package contexts stores the servers that the user has logged in to.
package contexts

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// Context is a server and the credentials for it.
type Context struct {
	URL      string `json:"url"`
	CASHA256 string `json:"ca_sha256,omitempty"` // empty to trust the system's CAs
	Token    string `json:"token,omitempty"`     // empty after logout
}

// Config is the content of the configuration file.
type Config struct {
	Current  string             `json:"current,omitempty"`
	Contexts map[string]Context `json:"contexts"`
}

// Get returns the named context, or [api.NotFound].
func (c Config) Get(name string) (Context, error) {
	found, ok := c.Contexts[name]
	if !ok {
		return found, cmdline.WithHint(api.Errorf(api.NotFound, "context %q not found", name),
			"see: beckon context list")
	}
	return found, nil
}

// Path returns the location of the configuration file, or "" if the user has
// no home directory.
func Path() string {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(dir) {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "beckon", "config.json")
}

// Load reads the configuration and restricts the file to its owner. A missing
// file is an empty configuration.
func Load() (Config, error) {
	var c Config
	data, err := durable.ReadPrivate(Path())
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, cmdline.WithHint(fmt.Errorf("read %s: %w", Path(), err),
			"fix the file, or delete it and log in again")
	}
	if c.Contexts == nil {
		c.Contexts = map[string]Context{}
	}
	return c, nil
}

// Update applies change to the configuration and saves it with mode 0600,
// unless change fails. Concurrent updates run one at a time.
func Update(change func(*Config) error) error {
	path := Path()
	if path == "" {
		return errors.New("cannot save contexts: set HOME or XDG_CONFIG_HOME")
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	lock, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", path, err)
	}
	c, err := Load()
	if err != nil {
		return err
	}
	if err := change(&c); err != nil {
		return err
	}
	data, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	return durable.Write(path, append(data, '\n'), 0o600)
}
