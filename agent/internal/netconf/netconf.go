// Package netconf resolves the agent's network settings and uses them to create
// clients for the server's agent API.
package netconf

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

const (
	proxyNone = "none"   // --proxy value that overrides the environment
	systemCAs = "system" // --proxy-ca value that selects the system roots
)

// Options are the network settings given to this process.
type Options struct {
	Flags        state.NetworkSettings // empty fields are unset
	ClientConfig serverclient.Config   // supplies Version, Clock, Dial and WrapTransport
	Log          *slog.Logger
}

// Network is a resolved network configuration.
type Network struct {
	Settings     state.NetworkSettings
	ClientConfig serverclient.Config // Options.ClientConfig with Proxy and ProxyCAs filled in
}

// Resolve combines the flags, the environment and the settings saved at join
// time, in that order of precedence. It returns [api.Invalid] for an invalid
// proxy setting, and logs a warning for settings that have no effect.
func (o Options) Resolve(saved state.NetworkSettings, getenv func(string) string) (n Network, err error) {
	s := merge(o.Flags, saved, getenv)
	n = Network{Settings: s, ClientConfig: o.ClientConfig}
	if n.ClientConfig.ProxyCAs, err = loadProxyCAs(s.ProxyCA); err != nil {
		return n, err
	}
	direct := s.Proxy == "" || s.Proxy == proxyNone
	switch {
	case direct && o.Flags.CredentialsFile != "":
		err = errors.New("--proxy-credentials: no proxy is configured; set one with --proxy")
	case s.Proxy == proxyNone:
		n.ClientConfig.Proxy = serverclient.Direct("disabled by " + s.ProxySource)
	case s.Proxy != "":
		n.ClientConfig.Proxy, err = serverclient.NewProxyConfig(s.ProxySource, s.Proxy, s.CredentialsFile)
	case firstSet(getenv, "HTTP_PROXY", "http_proxy") != "":
		n.ClientConfig.Proxy = serverclient.Direct(
			"HTTP_PROXY is for http:// addresses only; set HTTPS_PROXY or --proxy")
	default:
		n.ClientConfig.Proxy = serverclient.Direct("neither HTTPS_PROXY nor --proxy is set")
	}
	if err != nil {
		return n, api.Errorf(api.Invalid, "%v", err)
	}
	for _, err := range n.ClientConfig.Proxy.SetNoProxy(s.NoProxy) {
		if o.Flags.NoProxy != "" {
			return n, api.Errorf(api.Invalid, "--no-proxy: %v", err)
		}
		o.Log.Warn("ignoring invalid NO_PROXY entry", "err", err)
	}
	if direct && o.Flags.NoProxy != "" {
		o.Log.Warn("--no-proxy has no effect: no proxy is configured")
	}
	return n, nil
}

// merge applies the order of precedence. The saved NO_PROXY list and credentials
// belong to the saved proxy, so they are ignored if another proxy is set.
func merge(flags, saved state.NetworkSettings, getenv func(string) string) state.NetworkSettings {
	s := flags
	s.ProxySource = "--proxy"
	s.NoProxy = cmp.Or(s.NoProxy, getenv("NO_PROXY"), getenv("no_proxy"))
	s.ProxyCA = cmp.Or(s.ProxyCA, saved.ProxyCA)
	s.Transport = cmp.Or(s.Transport, saved.Transport)
	if s.Proxy == "" {
		s.ProxySource = firstSet(getenv, "HTTPS_PROXY", "https_proxy")
		s.Proxy = getenv(s.ProxySource)
	}
	if s.Proxy == "" && saved.Proxy != "" {
		s.Proxy, s.ProxySource = saved.Proxy, saved.ProxySource
		s.NoProxy = cmp.Or(s.NoProxy, saved.NoProxy)
		s.CredentialsFile = cmp.Or(s.CredentialsFile, saved.CredentialsFile)
	}
	return s
}

// firstSet returns the name of the first non-empty variable, or "".
func firstSet(getenv func(string) string, names ...string) string {
	for _, name := range names {
		if getenv(name) != "" {
			return name
		}
	}
	return ""
}

// loadProxyCAs loads the value of --proxy-ca. It returns nil if path is empty.
func loadProxyCAs(path string) (*x509.CertPool, error) {
	switch path {
	case "":
		return nil, nil
	case systemCAs:
		return x509.SystemCertPool()
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read proxy CAs: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("read proxy CAs: %s contains no PEM certificate", path)
	}
	return pool, nil
}

// SettingsToSave returns the settings with file paths made absolute, so that they
// work from any working directory.
func (n Network) SettingsToSave() state.NetworkSettings {
	s := n.Settings
	for _, path := range []*string{&s.CredentialsFile, &s.ProxyCA} {
		if abs, err := filepath.Abs(*path); *path != "" && *path != systemCAs && err == nil {
			*path = abs
		}
	}
	return s
}

// AnonymousClient returns a client without a certificate, for use before joining.
func (n Network) AnonymousClient(server string, pins ...seal.Pin) *serverclient.Client {
	cfg := n.ClientConfig
	cfg.Server = server
	if len(pins) == 0 {
		// Behind a TLS-intercepting proxy, only a pinned CA can authenticate the server.
		cfg.ProxyCAs = nil
	}
	return serverclient.New(cfg, nil, pins...)
}

// AgentClient returns the running agent's client.
func (n Network) AgentClient(node *state.Node, session api.AgentSession) *serverclient.Client {
	cfg, id := n.ClientConfig, node.Identity()
	cfg.Server, cfg.Session, cfg.Keys = node.Server(), session.String(), node
	return serverclient.New(cfg, new(id.TLS()), id.Pins()...)
}

// TemporaryClient returns a client that authenticates as id with a throwaway session,
// for commands that may run alongside the agent.
func (n Network) TemporaryClient(server string, id *state.Identity, pins []seal.Pin) *serverclient.Client {
	session := api.AgentSession{Epoch: rand.Text(), Starts: 1, Random: rand.Text()}
	cfg := n.ClientConfig
	cfg.Server, cfg.Session, cfg.Keys = server, session.String(), id
	return serverclient.New(cfg, new(id.TLS()), pins...)
}
