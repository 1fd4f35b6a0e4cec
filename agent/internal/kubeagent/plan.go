package kubeagent

import (
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubestate"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// rejectionDelay is how long a restarted agent avoids contacting the server after a
// failure that a retry would not fix ([kubestate.Rejection]). It exceeds the kubelet's
// longest restart backoff of five minutes.
const rejectionDelay = 15 * time.Minute

// shouldJoin reports whether the agent must join instead of using its stored identity.
// An error means that it must exit without contacting the server. settingsHash is
// the hash of the current connection settings.
//
// Any token other than the one that the cluster joined with is sent to the server,
// because only the server can determine whether the cluster was revoked or is being
// replaced.
func shouldJoin(s kubestate.State, cfg Config, settingsHash string, now time.Time) (join bool, err error) {
	if r := s.Rejection; r != nil && r.Settings == settingsHash && now.Sub(r.At).Abs() < rejectionDelay {
		return false, rejectionError(*r)
	}
	switch {
	case cfg.Token != "" && hash(cfg.Token) != s.TokenSHA256 && settingsHash != s.IgnoredSettings:
		return true, nil
	case s.Identity != nil:
		return false, nil
	case s.Revocation != nil:
		return false, revokedError(*s.Revocation)
	}
	return false, api.Errorf(api.Invalid, "this cluster has not joined and has no join token; %s", cfg.upgradeHint())
}

// rejectsIdentity reports whether a heartbeat failed, even after any attempt to renew
// the certificate, because the server does not accept the node. Unlike a revocation,
// such a rejection can end when the server is restored from a backup.
func rejectsIdentity(err error) bool {
	return errors.Is(err, api.NodeUnknown) || errors.Is(err, api.CertificateExpired) ||
		errors.Is(err, api.CertificateInvalid)
}

// recordRejection saves a rejection, so that a restarted agent with the same settings
// does not contact the server for rejectionDelay. It returns the error to exit with.
func (a *Agent) recordRejection(store *kubestate.Store, summary string, cause error, fix string) error {
	r := kubestate.Rejection{
		Settings: a.settingsHash, At: time.Now().UTC(),
		Message: summary + ": " + status.FormatError(cause),
	}
	if fix != "" {
		r.Message += "; " + fix
	}
	if apiErr, ok := errors.AsType[*api.Error](cause); ok {
		r.Code = apiErr.Code
	}
	a.warnUnsaved(store.Update(func(s *kubestate.State) { s.Rejection = &r }))
	return rejectionError(r)
}

func rejectionError(r kubestate.Rejection) error {
	message := fmt.Sprintf("%s; with the current settings, the next attempt is after %s",
		r.Message, r.At.Add(rejectionDelay).Format(time.RFC3339))
	if r.Code == "" {
		return errors.New(message)
	}
	return api.Errorf(r.Code, "%s", message)
}

func revokedError(r state.Revocation) error {
	return api.Errorf(api.NodeRevoked, "cluster %s (%s) was revoked; to join again with a new token, %s",
		r.Name, r.NodeID, replaceHint(r.Name))
}
