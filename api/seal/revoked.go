package seal

import (
	"errors"

	"github.com/beckon-fleet/beckon/api"
)

// VerifyRevoked returns nil if err is an [api.NodeRevoked] error carrying a
// valid signed revocation for node. Otherwise it returns
// [api.SignatureInvalid], and the agent must retain its identity, because a
// proxy could have forged the error. See PROTOCOL.md, "Revocation".
func VerifyRevoked(err error, node string, keys Keys) error {
	problem, ok := errors.AsType[*api.Error](err)
	if !ok || problem.Code != api.NodeRevoked || problem.Revoked == nil {
		return api.Errorf(api.SignatureInvalid, "no signed proof that node %s was revoked", node)
	}
	return Verify(*problem.Revoked, TagRevoked, node, keys)
}
