package enroll

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// placeholderName returns the name of a pending node whose token has no name.
func placeholderName(id string) string { return "pending-" + idSuffix(id) }

// idSuffix returns the random end of a node ID, for use in unique names.
func idSuffix(id string) string { return id[len(id)-8:] }

// nameFromHostname derives a valid node name from the first label of hostname.
// It returns "" if that label has no usable characters.
func nameFromHostname(hostname string) string {
	label, _, _ := strings.Cut(strings.ToLower(hostname), ".")
	name := strings.Map(func(r rune) rune {
		if r < unicode.MaxASCII && (unicode.IsLower(r) || unicode.IsDigit(r)) {
			return r
		}
		return '-'
	}, label)
	return strings.Trim(name[:min(len(name), 40)], "-")
}

// generateName names a node after the node it replaces, or else after its
// hostname, and adds a suffix if that name is taken. For a name derived from the
// hostname, the names of removed nodes also count as taken. Otherwise a machine could
// choose its hostname to receive the apps that are placed on a removed node by name.
func generateName(tx *store.Tx, token joinToken, hostname string) (string, error) {
	suffix := idSuffix(token.nodeID)
	name := nameFromHostname(hostname)
	if token.replaces != "" {
		err := tx.QueryRow(`SELECT name FROM nodes WHERE id = $1`, token.replaces).Scan(&name)
		if errors.Is(err, sql.ErrNoRows) {
			return "", tokenError(api.TokenInvalid, "replaces a node whose records were deleted")
		} else if err != nil {
			return "", fmt.Errorf("read replaced node: %w", err)
		}
	}
	if name == "" && token.kind == api.NodeKindKubernetes {
		return "cluster-" + suffix, nil
	}
	if name == "" {
		return "node-" + suffix, nil
	}
	taken, err := nameTaken(tx, name, token.nodeID, token.replaces == "")
	if taken {
		name = strings.Trim(name[:min(len(name), 31)], "-") + "-" + suffix
	}
	return name, err
}

// nameTaken reports whether a node other than exceptID has the name.
func nameTaken(tx *store.Tx, name, exceptID string, includeRemoved bool) (taken bool, err error) {
	err = tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM nodes
		WHERE name = $1 AND id <> $2 AND ($3 OR status NOT IN ('revoked', 'left'))`,
		name, exceptID, includeRemoved).Scan(&taken)
	return taken, err
}
