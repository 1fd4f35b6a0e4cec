package cli

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	"github.com/beckon-fleet/beckon/server/internal/cli/contexts"
	urfave "github.com/urfave/cli/v2"
)

func contextCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "context",
		Usage:       "Switch between saved servers",
		Description: `A context is a server URL, CA fingerprint and token saved by "beckon login".`,
		Subcommands: []*urfave.Command{
			{Name: "list", Usage: "List contexts", Action: localAction(listContexts)},
			{Name: "use", Usage: "Set the current context", ArgsUsage: "CONTEXT", Action: localAction(useContext)},
			{
				Name:      "remove",
				Usage:     "Delete a context and its saved token",
				ArgsUsage: "CONTEXT",
				Action:    localAction(removeContext),
			},
		},
	}
}

// contextSummary is the JSON output for a context. It omits the token.
type contextSummary struct {
	Name     string `json:"name"`
	URL      string `json:"url"`
	CASHA256 string `json:"ca_sha256,omitempty"`
	Current  bool   `json:"current"`
	LoggedIn bool   `json:"logged_in"`
}

func listContexts(_ context.Context, inv *invocation) error {
	config, err := contexts.Load()
	if err != nil {
		return err
	}
	page := api.Page[contextSummary]{Items: []contextSummary{}}
	var rows [][]string
	for _, name := range slices.Sorted(maps.Keys(config.Contexts)) {
		c := config.Contexts[name]
		summary := contextSummary{name, c.URL, c.CASHA256, name == config.Current, c.Token != ""}
		page.Items = append(page.Items, summary)
		rows = append(rows, summary.row())
	}
	if config.Current != "" {
		inv.warnIfOverridden(config.Current, config.Contexts[config.Current].URL)
	}
	return inv.print(page, func() error {
		if len(rows) == 0 {
			inv.infof("no contexts; add one with: beckon login URL")
			return nil
		}
		return inv.printTable("CONTEXT | URL | CA | STATUS", rows)
	})
}

func (c contextSummary) row() []string {
	name, ca, status := c.Name, "", "logged out"
	if c.Current {
		name += " *"
	}
	if strings.HasPrefix(c.URL, "https:") {
		ca = cmp.Or(truncate(c.CASHA256, 13), "system")
	}
	if c.LoggedIn {
		status = "logged in"
	}
	return []string{name, c.URL, ca, status}
}

func useContext(_ context.Context, inv *invocation) error {
	name := inv.Args().First()
	return inv.changeContext(name, "the current context is "+name, func(config *contexts.Config) {
		config.Current = name
		inv.warnIfOverridden(name, config.Contexts[name].URL)
	})
}

func removeContext(_ context.Context, inv *invocation) error {
	name := inv.Args().First()
	return inv.changeContext(name, "context "+name+" removed", func(config *contexts.Config) {
		delete(config.Contexts, name)
		if config.Current == name {
			config.Current = ""
		}
	})
}

// changeContext saves a change to an existing context and prints message.
func (inv *invocation) changeContext(name, message string, change func(*contexts.Config)) error {
	err := contexts.Update(func(config *contexts.Config) error {
		_, err := config.Get(name)
		if err == nil {
			change(config)
		}
		return err
	})
	if err != nil {
		return err
	}
	return inv.print(map[string]string{"context": name}, func() error { return inv.printf("%s", message) })
}

// warnIfOverridden warns if the environment prevents commands from using the
// current context, which has the given name and URL.
func (inv *invocation) warnIfOverridden(name, url string) {
	nonOverridingValues := map[string]string{apiclient.ContextEnv: name, apiclient.URLEnv: url, apiclient.TokenEnv: ""}
	for _, variable := range slices.Sorted(maps.Keys(nonOverridingValues)) {
		if value := strings.TrimRight(os.Getenv(variable), "/"); value != "" && value != nonOverridingValues[variable] {
			inv.warn(variable + " overrides the current context; unset it to use " + name)
		}
	}
}
