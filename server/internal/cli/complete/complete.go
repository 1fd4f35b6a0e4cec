// Package complete looks up resource names for shell completion.
package complete

import (
	"cmp"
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

// Names is a [cmdline.Completer] for nodes, clusters, apps, services, secret
// sets, certificates, databases, backups, schedules, operations, builds, releases
// and contexts. It sends only GET requests, and returns nothing on error.
func Names(c *urfave.Context, value cmdline.Completion) []string {
	switch kind := value.Placeholder; {
	case kind == "CONTEXT":
		if config, err := contexts.Load(); err == nil {
			return slices.Collect(maps.Keys(config.Contexts))
		}
	case kind == "NODE":
		return list(c, api.ListNodes, func(page api.PageRequest) api.ListNodesRequest {
			return api.ListNodesRequest{PageRequest: page, Search: value.Prefix, Kind: nodeKind(value)}
		})
	case strings.HasPrefix(value.Command, "beckon cluster "):
		return clusterValues(c, value)
	case value.Flag == "kind" && value.Command == "beckon node list":
		return []string{string(api.NodeKindMachine), string(api.NodeKindKubernetes)}
	case kind == "APP", value.Flag == "app", value.Flag == "allow-app":
		return list(c, api.ListApps, func(page api.PageRequest) api.ListAppsRequest {
			return api.ListAppsRequest{PageRequest: page}
		})
	case kind == "VERSION" && value.Flag != "version":
		return list(c, api.ListAgentReleases, func(page api.PageRequest) api.ListAgentReleasesRequest {
			return api.ListAgentReleasesRequest{PageRequest: page}
		})
	case kind == "BUILD":
		return builds(c, value)
	case value.Flag == "strategy":
		return []string{string(api.StrategyDockerfile), string(api.StrategyStatic), string(api.StrategyBuildpacks)}
	case value.Flag == "spa":
		return []string{string(api.SPAAuto), string(api.SPAYes), string(api.SPANo)}
	case kind == "DATABASE":
		return list(c, api.ListDatabases, func(page api.PageRequest) api.ListDatabasesRequest {
			return api.ListDatabasesRequest{PageRequest: page}
		})
	case kind == "BACKUP":
		return backups(c, value)
	case kind == "SCHEDULE":
		return list(c, api.ListBackupSchedules, func(page api.PageRequest) api.ListBackupsRequest {
			return api.ListBackupsRequest{PageRequest: page}
		})
	case kind == "OPERATION":
		return list(c, api.ListOperations, func(page api.PageRequest) api.ListOperationsRequest {
			return api.ListOperationsRequest{PageRequest: page}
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

// backups returns the IDs of the backups that are valid for the command.
func backups(c *urfave.Context, value cmdline.Completion) (names []string) {
	var filter api.SubjectFilter
	switch value.Command {
	case "beckon volume restore":
		filter.Type = api.SubjectVolume
	case "beckon db create":
		filter.Type = api.SubjectDatabase
	case "beckon db restore", "beckon db export":
		filter.Type, names = api.SubjectDatabase, []string{api.LatestBackup}
		if len(value.Args) > 0 {
			filter.Database = value.Args[0]
		}
	}
	return append(names, list(c, api.ListBackups, func(page api.PageRequest) api.ListBackupsRequest {
		return api.ListBackupsRequest{PageRequest: page, SubjectFilter: filter}
	})...)
}

// builds completes a BUILD argument, which is either a build ID or an app name that
// refers to the app's latest build. It returns build IDs if the typed prefix contains
// "_", which only IDs do, and app names otherwise.
func builds(c *urfave.Context, value cmdline.Completion) []string {
	if !strings.Contains(value.Prefix, "_") {
		return Names(c, cmdline.Completion{Placeholder: "APP"})
	}
	return list(c, api.ListBuilds, func(page api.PageRequest) api.ListBuildsRequest {
		return api.ListBuildsRequest{PageRequest: page}
	})
}

// listItem holds the fields that can identify an item of any list endpoint.
type listItem struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Version is the string that identifies an agent release. Its type is any because
	// other resources have a numeric field of the same name.
	Version any `json:"version"`
}

// list returns the names of all items, or their IDs if they have no names. It
// never returns a partial list, in which a prefix could seem unambiguous.
func list[Req, T any](c *urfave.Context, e api.Endpoint[Req, api.Page[T]], request func(api.PageRequest) Req) []string {
	operator, err := apiclient.New(c)
	if err != nil {
		return nil
	}
	defer operator.HTTP.CloseIdleConnections()
	var names []string
	for next := (api.PageRequest{Limit: api.MaxPage}); ; {
		page, err := client.Call(c.Context, operator, api.Endpoint[Req, api.Page[listItem]](e), request(next))
		if err != nil {
			return nil
		}
		for _, item := range page.Items {
			version, _ := item.Version.(string)
			names = append(names, cmp.Or(item.Name, item.ID, version))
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
