package agent

import (
	"context"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/secret"
)

// localAPI serves secrets and SSH keys to other processes on the machine.
type localAPI struct {
	server *localapi.Server
	log    *slog.Logger
}

func newLocalAPI(dir localapi.PublicDir, secrets *secret.Service, ssh *access.Service, log *slog.Logger) localAPI {
	server := localapi.NewServer(dir, log)
	localapi.Handle(server, secret.ReadEndpoint, secrets.Read)
	localapi.Handle(server, access.KeysEndpoint, ssh.Lookup)
	return localAPI{server: server, log: log}
}

// Run serves until ctx is done. A failure does not stop the agent, which is still
// useful if, for example, the directory for the socket cannot be created.
func (l localAPI) Run(ctx context.Context) error {
	if err := l.server.Run(ctx); err != nil {
		l.log.Warn("the local API is unavailable", "err", err)
	}
	return nil
}

// keyLookupTimeout bounds how long sshd waits for an unresponsive agent.
const keyLookupTimeout = 2 * time.Second

// AuthorizedKeys returns the keys that may log in as user, in authorized_keys
// format. If key (sshd's %f or %k) is not empty, only that key is returned. It
// queries the running agent and falls back to the cached copy of the server's SSH
// access list. denyReason is set if all logins are denied because there is no valid
// list.
func AuthorizedKeys(ctx context.Context, cfg Config, user, key string) (lines []string, denyReason string) {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	ctx, cancel := context.WithTimeout(ctx, keyLookupTimeout)
	defer cancel()
	dir, req := localapi.PublicDirFor(cfg.StateDir), access.Request{User: user, Key: key}
	res, err := localapi.Call(ctx, dir, access.KeysEndpoint, req)
	if err != nil {
		res = access.LookupOffline(dir, req, cfg.Clock())
	}
	return res.Lines, res.DenyReason
}

// ExecWithSecrets replaces the current process with argv, adding the named secret
// sets (groups of secret variables) to its environment. If user is not empty, it
// switches to that user first. The agent must be running. ExecWithSecrets returns
// only on failure.
func ExecWithSecrets(ctx context.Context, cfg Config, sets []string, user string, argv []string) error {
	if user != "" {
		if err := secret.SwitchUser(user); err != nil {
			return err
		}
	}
	return secret.Exec(ctx, localapi.PublicDirFor(cfg.StateDir), sets, argv)
}
