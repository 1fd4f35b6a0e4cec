package cli

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	urfave "github.com/urfave/cli/v2"
)

// specFlags returns the flags shared by "app put" and "app push".
func specFlags(commandUsage string) []urfave.Flag {
	return append(serviceFlags(commandUsage), placementFlags()...)
}

// serviceFlags returns the flags that [invocation.applyServiceFlags] reads.
func serviceFlags(commandUsage string) []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name:  "command",
			Usage: commandUsage,
		},
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "arg",
			Usage: "Specify the app's command one `ARG` at a time, starting with the executable, as " +
				"in --arg echo --arg \"a b\"; use this instead of --command if an argument is empty " +
				"or contains spaces",
		}),
		&urfave.StringSliceFlag{
			Name: "env",
			Usage: "Set the environment variable `KEY=VALUE`; if you use this flag, saved variables " +
				"that you do not pass again are removed; use --secret for sensitive values",
		},
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "secret",
			Usage: "Set environment variables from the secret set `NAME` (see \"beckon secret " +
				"--help\"); if two sets have the same key, the later set wins; \"\" removes all " +
				"secret sets from the app",
		}),
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "database",
			Usage: "Link the app to `DATABASE` (see \"beckon db\"): the app gets a DATABASE_URL " +
				"variable and runs on the database's node; \"\" removes all links",
		}),
		&urfave.StringSliceFlag{
			Name: "port",
			Usage: "Declare that the app listens on `PORT[/udp]`; the port is published on a free port of " +
				"the node's 127.0.0.1, unless --publish maps this port or a route uses it",
		},
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "publish",
			Usage: "Publish an app port on the node; `MAPPING` is [IP:]NODE_PORT:APP_PORT[/udp] or IP:NODE_PORT. " +
				"The second form publishes the first --port that no earlier --publish maps. " +
				"Use \"\" to remove all mappings",
		}),
		cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
			Name: "route",
			Usage: "Serve the app at `[http://]HOST[/PATH]` through the nodes' reverse proxy " +
				"(ingress), with HTTPS by default; requests go to the first TCP --port, which is not " +
				"published on the node unless you pass --publish; \"\" removes all routes",
		}),
		&urfave.Float64Flag{Name: "cpu", Usage: "CPU limit in `CORES`, such as 0.5"},
		&urfave.StringFlag{Name: "memory", Usage: "Limit each instance's memory to `SIZE`, such as 256m or 2g"},
		&urfave.StringFlag{
			Name:        "restart",
			Usage:       "Restart `POLICY`: no, always, on-failure or unless-stopped",
			DefaultText: "unless-stopped",
		},
		&urfave.StringFlag{
			Name:        "min-ready",
			Usage:       "Consider an instance ready only after it has run for `DURATION` without restarting",
			DefaultText: "3s if the app has no port or health check, otherwise 0",
		},
	}
}

// applyServiceFlags overwrites the fields of s whose flags are set.
func (inv *invocation) applyServiceFlags(s *api.Service) (err error) {
	if inv.IsSet("command") || inv.IsSet("arg") {
		if s.Command, err = inv.commandArgs(); err != nil {
			return err
		}
	}
	if inv.IsSet("env") {
		if s.Env, err = inv.keyValues("env"); err != nil {
			return err
		}
	}
	if inv.IsSet("secret") {
		s.Secrets = inv.nonemptyItems("secret")
	}
	if inv.IsSet("database") {
		s.Databases = inv.nonemptyItems("database")
	}
	if err := inv.applyPortAndRouteFlags(s); err != nil {
		return err
	}
	if inv.IsSet("restart") {
		s.Restart = api.RestartPolicy(inv.String("restart"))
	}
	if inv.IsSet("min-ready") {
		if s.MinReadyS, err = inv.secondsFlag("min-ready"); err != nil {
			return err
		}
	}
	return inv.applyResourceFlags(&s.Resources)
}

// commandArgs returns the app's command from --command or --arg. It rejects
// shell syntax in --command, because the value is split on spaces, not run by a shell.
func (inv *invocation) commandArgs() ([]string, error) {
	command := inv.String("command")
	if command == "" {
		return inv.StringSlice("arg"), nil
	}
	if inv.IsSet("arg") {
		return nil, cmdline.Usagef("--command cannot be combined with --arg")
	}
	if strings.ContainsAny(command, "'\"\\$`") {
		return nil, cmdline.Usagef(
			"--command does not support quotes, escapes or variables; pass each argument with --arg")
	}
	return strings.Fields(command), nil
}

func (inv *invocation) applyResourceFlags(r *api.Resources) (err error) {
	if inv.IsSet("cpu") {
		if r.CPUCores = inv.Float64("cpu"); !(r.CPUCores > 0 && r.CPUCores <= 1024) {
			return cmdline.Usagef("--cpu: invalid value %v (must be greater than 0 and at most 1024)", r.CPUCores)
		}
	}
	if text := inv.String("memory"); text != "" {
		if r.MemBytes, err = bytesize.Parse(text); err != nil {
			return cmdline.Usagef("--memory: invalid size %q (examples: 256m, 2g)", text)
		}
		if r.MemBytes < api.MinMemBytes {
			return cmdline.Usagef("--memory: %s is below the minimum of %dm (a size without a unit is in bytes)",
				text, api.MinMemBytes>>20)
		}
	}
	return nil
}

// applyPortFlags applies --port and --publish to the service's ports.
func (inv *invocation) applyPortFlags(s *api.Service) (err error) {
	if inv.IsSet("port") {
		previous := s.Ports
		s.Ports = nil
		for _, text := range inv.StringSlice("port") {
			p := api.Port{HostIP: loopback}
			number, protocol := splitProtocol(text)
			if p.Target, p.Protocol = parsePort(number), protocol; p.Target == 0 {
				return cmdline.Usagef("--port: invalid port %q (examples: 8080, 53/udp)", text)
			}
			if i := indexOfTarget(previous, p); i >= 0 {
				p = previous[i]
			}
			s.Ports = append(s.Ports, p)
		}
	}
	if inv.IsSet("publish") {
		s.Ports, err = publishPorts(s.Ports, inv.StringSlice("publish"))
	}
	return err
}

// loopback is the node address of a port that has no --publish.
const loopback = "127.0.0.1"

// publishPorts applies addresses, the values of --publish, to the app's ports. An
// address without an app port (IP:NODE_PORT) applies to the first port that no earlier
// address maps. Any remaining ports get a free port on the node's loopback address.
func publishPorts(ports []api.Port, addresses []string) (result []api.Port, err error) {
	remaining := slices.Clone(ports)
	for _, text := range addresses {
		if text == "" {
			continue
		}
		p, ok := parsePublish(text)
		if !ok {
			return nil, cmdline.Usagef(
				"--publish: invalid value %q (examples: 8080:80, 127.0.0.1:5353:53/udp)", text)
		}
		if p.Target == 0 {
			if len(remaining) == 0 || strings.Contains(text, "/") && isUDP(p) != isUDP(remaining[0]) {
				return nil, cmdline.Usagef("--publish %s has no matching --port", text)
			}
			p.Target, p.Protocol = remaining[0].Target, remaining[0].Protocol
		}
		if i := indexOfTarget(remaining, p); i >= 0 {
			remaining = slices.Delete(remaining, i, i+1)
		}
		result = append(result, p)
	}
	for _, p := range remaining {
		result = append(result, api.Port{Target: p.Target, Protocol: p.Protocol, HostIP: loopback})
	}
	return result, nil
}

// parsePublish parses [IP:]PUBLISHED:TARGET or IP:PUBLISHED, with an optional
// protocol suffix.
func parsePublish(text string) (p api.Port, ok bool) {
	text, p.Protocol = splitProtocol(text)
	if _, err := netip.ParseAddrPort(text); err != nil {
		i := strings.LastIndexByte(text, ':')
		if p.Target = parsePort(text[i+1:]); i < 0 || p.Target == 0 {
			return p, false
		}
		text = text[:i]
	}
	if address, err := netip.ParseAddrPort(text); err == nil {
		p.HostIP, p.Published = address.Addr().String(), int(address.Port())
		return p, true
	}
	p.Published = parsePort(text)
	return p, p.Published > 0
}

// splitProtocol removes a /tcp or /udp suffix. The protocol is empty for TCP.
func splitProtocol(text string) (rest, protocol string) {
	if rest, ok := strings.CutSuffix(text, "/udp"); ok {
		return rest, "udp"
	}
	return strings.TrimSuffix(text, "/tcp"), ""
}

// parsePort returns a port number, or 0 if text is not one.
func parsePort(text string) int {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(n)
}

func isUDP(p api.Port) bool { return p.Protocol == "udp" }

// indexOfTarget returns the index of the port with p's target and protocol, or -1.
func indexOfTarget(ports []api.Port, p api.Port) int {
	return slices.IndexFunc(ports, func(q api.Port) bool { return q.Target == p.Target && isUDP(q) == isUDP(p) })
}

// parseVolume parses the value of --volume.
func parseVolume(text string) (api.Mount, error) {
	rest, readOnly := strings.CutSuffix(text, ":ro")
	source, target, _ := strings.Cut(strings.TrimSuffix(rest, ":rw"), ":")
	m := api.Mount{Type: api.MountVolume, Source: source, Target: target, ReadOnly: readOnly}
	switch {
	case source == "" || !strings.HasPrefix(target, "/") || strings.Contains(target, ":"):
		return m, cmdline.Usagef("--volume: invalid value %q (examples: data:/data, /srv/www:/www:ro)", text)
	case strings.HasPrefix(source, "."):
		return m, cmdline.Usagef("--volume: cannot mount the local path %s; use a Compose file to upload it", source)
	case strings.HasPrefix(source, "/"):
		m.Type, m.CreateHostPath = api.MountBind, true
	}
	return m, nil
}
