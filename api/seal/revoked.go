package seal

import (
	"errors"

	"github.com/beckon-fleet/beckon/api"
)

// VerifyRevoked reports whether err shuts the node out by the server's own
// word, whoever opened the TLS on the way (PROTOCOL.md section 2.7). Where it is
// another error, or the word is missing or not good, the result is
// api.SignatureBad: nobody gives up an identity for that.
func VerifyRevoked(err error, node string, keys Keys) error {
	problem, ours := errors.AsType[*api.Error](err)
	if !ours || problem.Code != api.NodeRevoked || problem.Revoked == nil {
		return api.Errorf(api.SignatureInvalid, "nothing that is signed says that node %s was revoked", node)
	}
	return Verify(*problem.Revoked, TagRevoked, node, keys)
}
