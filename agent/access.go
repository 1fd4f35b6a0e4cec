package agent

import (
	"context"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/access"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// patience is how long sshd waits for an agent that hangs.
const patience = 2 * time.Second

// AuthorizedKeys are the keys that may log in to this machine as a user, as lines of
// a file authorized_keys; only key, where that is given as sshd's %f or %k. The agent
// knows it, and where it does not run, the copy that it has left. why says what is
// wrong where nobody is let in at all.
func AuthorizedKeys(ctx context.Context, cfg Config, user, key string) (lines []string, why string) {
	clock := time.Now
	if cfg.Clock != nil {
		clock = cfg.Clock
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	here, question := localapi.PublicDirFor(cfg.StateDir), access.Request{User: user, Key: key}
	a, err := localapi.Call(ctx, here, access.KeysEndpoint, question)
	if err != nil {
		a = access.LookupOffline(here, question, clock())
	}
	return a.Lines, a.DenyReason
}

// accessDocument is who may log in to the node.
func (a *Agent) accessDocument() document {
	a.access = &access.Service{
		Node: a.identity.NodeID, Folder: localapi.PublicDirFor(a.cfg.StateDir), Journal: a.journal, Trusted: a.signingKeys,
		Clock: a.cfg.Clock, Log: a.cfg.Log, Used: a.uses.raise,
	}
	return document{
		name: "access", call: api.GetAccess, tag: seal.TagAccess, take: a.takeAccess, wake: newSignal(), seq: a.memo.AccessSeq, cursor: a.access.Load(),
	}
}

func (a *Agent) takeAccess(e api.Envelope) (cursor string, err error) {
	if cursor, err = a.access.Apply(e); err == nil {
		a.remember(func(m *state.CachedState) { m.AccessSeq = e.Seq })
	}
	return cursor, err
}

// tellUses tells for which keys sshd has asked.
func (a *Agent) tellUses(ctx context.Context) (time.Duration, error) {
	return a.cfg.Intervals.Refetch, a.access.Tell(func(uses []api.AccessUse) error {
		_, err := link.Call(ctx, a.link, api.PostAccessLog, api.AccessLogRequest{Uses: uses}, 0)
		if refused(err) {
			a.cfg.Log.Error("the server did not take who has logged in", "uses", len(uses), "err", err)
			return nil
		}
		return err
	})
}
