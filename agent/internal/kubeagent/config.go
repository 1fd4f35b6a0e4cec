package kubeagent

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/nudge"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"k8s.io/client-go/rest"
)

// Config configures the agent. Changes take effect when the pod is replaced.
type Config struct {
	Server string // https://host:port of the agent listener or a relay
	Token  string // join token; may be empty once the cluster has joined
	Pin    string // SHA-256 pin of the server's CA; used only to join
	Tier   int    // highest access tier that the Helm release allows

	Namespace      string // of the Helm release and the Secret
	Release        string
	IdentitySecret string

	// Network holds the proxy and transport flags. Unlike on a machine, they are not
	// saved with the identity.
	Network state.NetworkSettings
	REST    *rest.Config // for the Kubernetes API
	Version string
	// LogOutput receives the log. It must be safe for concurrent use.
	LogOutput io.Writer
}

// normalized returns c in canonical form, or [api.Invalid].
func (c Config) normalized() (Config, error) {
	c.Server = strings.TrimSuffix(c.Server, "/")
	c.Token = strings.TrimSpace(c.Token) // a Secret created from a file ends with a newline
	if (api.Settings{Servers: []string{c.Server}}).Validate() != nil {
		return c, api.Errorf(api.Invalid,
			"invalid server URL %q in the Helm value server.url (example: https://beckon.example.com:8443)", c.Server)
	}
	if c.Tier < api.KubeTierIdentity || c.Tier > api.KubeTierWorkloads {
		return c, api.Errorf(api.Invalid, "the Helm value access.tier must be 0, 1 or 2, not %d", c.Tier)
	}
	return c, nudge.ValidateTransport(c.Network.Transport)
}

// upgradeHint explains how to pass a new token to the release.
func (c Config) upgradeHint() string {
	return fmt.Sprintf("create a token with `beckon token create --kubernetes` and run `helm upgrade %s CHART "+
		"--namespace %s --reset-then-reuse-values --set-string join.token=TOKEN`", c.Release, c.Namespace)
}

// replaceHint explains how to join again in place of a registered node.
func replaceHint(node string) string {
	return fmt.Sprintf("run `beckon token create --kubernetes --replaces %s` "+
		"and then the `helm upgrade` command that it prints", node)
}

// hash returns the SHA-256 of the parts in hex.
func hash(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:])
}
