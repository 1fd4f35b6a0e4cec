// Package complete looks up resource names for shell completion.
package complete

import (
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	"github.com/beckon-fleet/beckon/server/internal/cli/contexts"
	urfave "github.com/urfave/cli/v2"
)

// Names is a [cmdline.Completer] for nodes, apps, services, secret sets,
// certificates and contexts. It sends only GET requests, and returns nothing on
// error.
func Names(c *urfave.Context, value cmdline.Completion) []string {
	switch kind := value.Placeholder; {
	case kind == "CONTEXT":
		if config, err := contexts.Load(); err == nil {
			return slices.Collect(maps.Keys(config.Contexts))
		}
	case kind == "NODE":
		return list(c, api.ListNodes, func(page api.PageRequest) api.ListNodesRequest {
			return api.ListNodesRequest{PageRequest: page, Search: value.Prefix}
		})
	case kind == "APP", value.Flag == "app", value.Flag == "allow-app":
		return list(c, api.ListApps, func(page api.PageRequest) api.ListAppsRequest {
			return api.ListAppsRequest{PageRequest: page}
		})
	case kind == "SERVICE" && len(value.Args) > 0:
		return services(c, value.Args[0])
	case kind == "NAME" && strings.HasPrefix(value.Command, "beckon certificate "):
		return list(c, api.ListCertificates, func(page api.PageRequest) api.ListCertificatesRequest {
			return api.ListCertificatesRequest{PageRequest: page}
		})
	case value.Flag == "secret", kind == "NAME" && strings.HasPrefix(value.Command, "beckon secret "):
		return list(c, api.ListSecrets, func(page api.PageRequest) api.ListSecretsRequest {
			return api.ListSecretsRequest{PageRequest: page}
		})
	}
	return nil
}

type named struct {
	Name string `json:"name"`
}

// list returns the names of all items, or none. Given a partial list, the shell
// could mistake a prefix for unambiguous.
func list[Req, T any](c *urfave.Context, e api.Endpoint[Req, api.Page[T]], request func(api.PageRequest) Req) []string {
	operator, err := apiclient.New(c)
	if err != nil {
		return nil
	}
	defer operator.HTTP.CloseIdleConnections()
	var names []string
	for next := (api.PageRequest{Limit: api.MaxPage}); ; {
		page, err := client.Call(c.Context, operator, api.Endpoint[Req, api.Page[named]](e), request(next))
		if err != nil {
			return nil
		}
		for _, item := range page.Items {
			names = append(names, item.Name)
		}
		if next.After = page.Next; next.After == "" {
			return names
		}
	}
}

func services(c *urfave.Context, appName string) []string {
	operator, err := apiclient.New(c)
	if err != nil {
		return nil
	}
	defer operator.HTTP.CloseIdleConnections()
	app, err := client.Call(c.Context, operator, api.GetApp, api.AppRequest{App: appName})
	if err != nil {
		return nil
	}
	return slices.Collect(maps.Keys(app.Spec.Services))
}
