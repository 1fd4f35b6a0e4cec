package agent

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// noProxy is the word for going straight, whatever the environment says.
const noProxy = "none"

// reach settles how the server is reached. joined is how it was when the
// machine joined; way is how it is now.
func (c Config) reach(joined state.NetworkSettings, env func(string) string) (_ Config, way state.NetworkSettings, err error) {
	way = c.way(joined, env)
	c.Wake = cmp.Or(way.Wake, wakeAuto)
	if c.proxies, err = proxies(way.ProxyCA); err != nil {
		return c, way, err
	}
	none := way.Proxy == "" || way.Proxy == noProxy
	switch {
	case none && c.ProxyCredentials != "":
		err = errors.New("--proxy-credentials: there is no proxy; name it with --proxy")
	case way.Proxy == noProxy:
		c.detour = link.Direct("as " + way.ProxySource + " says")
	case way.Proxy != "":
		c.detour, err = link.NewProxyConfig(way.ProxySource, way.Proxy, way.CredentialsFile)
	case firstSet(env, "HTTP_PROXY", "http_proxy") != "":
		c.detour = link.Direct("HTTP_PROXY is for http:// addresses only; set HTTPS_PROXY, or --proxy")
	default:
		c.detour = link.Direct("neither HTTPS_PROXY nor --proxy is set")
	}
	if err != nil {
		return c, way, api.Errorf(api.Invalid, "%v", err)
	}
	for _, misfit := range c.detour.SetNoProxy(way.NoProxy) {
		if c.NoProxy != "" {
			return c, way, api.Errorf(api.Invalid, "--no-proxy: %v", misfit)
		}
		c.Log.Warn("an entry of NO_PROXY has no effect", "err", misfit)
	}
	if none && c.NoProxy != "" {
		c.Log.Warn("--no-proxy has no effect: there is no proxy")
	}
	return c, way, nil
}

// sayWay has the log say by which proxy server is reached, and why.
func (c Config) sayWay(server string) {
	c.Log.Info("the way to the server", "server", server, "proxy", c.detour.Describe(server))
}

// way is what counts of what was said: here, then in the environment, then at the
// join. Who names a proxy anew says anew what belongs to it.
func (c Config) way(joined state.NetworkSettings, env func(string) string) state.NetworkSettings {
	way := state.NetworkSettings{
		Proxy: c.Proxy, ProxySource: "--proxy", NoProxy: cmp.Or(c.NoProxy, env(firstSet(env, "NO_PROXY", "no_proxy"))),
		CredentialsFile: c.ProxyCredentials, ProxyCA: cmp.Or(c.ProxyCA, joined.ProxyCA), Wake: cmp.Or(c.Wake, joined.Wake),
	}
	if way.Proxy == "" {
		way.ProxySource = firstSet(env, "HTTPS_PROXY", "https_proxy")
		way.Proxy = env(way.ProxySource)
	}
	if way.Proxy == "" && joined.Proxy != "" {
		way.Proxy, way.ProxySource = joined.Proxy, joined.ProxySource
		way.NoProxy, way.CredentialsFile = cmp.Or(way.NoProxy, joined.NoProxy), cmp.Or(way.CredentialsFile, joined.CredentialsFile)
	}
	return way
}

// firstSet is the first of these variables that is set; "" for none.
func firstSet(env func(string) string, names ...string) string {
	for _, name := range names {
		if env(name) != "" {
			return name
		}
	}
	return ""
}

// kept is what a later process finds from any folder.
func kept(way state.NetworkSettings) state.NetworkSettings {
	for _, file := range []*string{&way.CredentialsFile, &way.ProxyCA} {
		if whole, err := filepath.Abs(*file); *file != "" && *file != systemCA && err == nil {
			*file = whole
		}
	}
	return way
}

// systemCA is the ProxyCA that stands for those that the machine trusts anyway.
const systemCA = "system"

// proxies reads a ProxyCA; nil is none.
func proxies(from string) (*x509.CertPool, error) {
	switch from {
	case "":
		return nil, nil
	case systemCA:
		return x509.SystemCertPool()
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return nil, fmt.Errorf("read the CAs of proxies: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("read the CAs of proxies: %s holds no PEM certificate", from)
	}
	return pool, nil
}

// link is what all links of this program have in common.
func (c Config) link(server string) link.Config {
	return link.Config{Server: server, Version: c.Version, Clock: c.Clock, Dial: c.Dial, WrapTransport: c.WrapTransport, Proxy: c.detour, ProxyCAs: c.proxies}
}
