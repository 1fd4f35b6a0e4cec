package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func secretCommand() *urfave.Command {
	secrets := list[api.ListSecretsRequest, api.Secret]{
		usage:    "List secret sets",
		endpoint: api.ListSecrets,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListSecretsRequest {
			return api.ListSecretsRequest{PageRequest: pageReq}
		},
		header: "SECRET | VERSION | VALUES | NODES | USER | UPDATED",
		row: func(inv *invocation, s api.Secret) []string {
			return []string{
				s.Name, formatNonzero(s.Version), fmt.Sprint(len(s.Values)),
				strings.Join(describeSelector(s), ", "), s.AsUser, inv.relativeTime(&s.UpdatedAt),
			}
		},
		emptyMessage: "no secret sets; create one with: beckon secret set NAME KEY=@FILE",
	}
	return &urfave.Command{
		Name:  "secret",
		Usage: "Manage secrets for apps and nodes",
		Description: `A secret set is a named group of KEY=VALUE secrets, such as the credentials for one
database. Apps receive them as environment variables.`,
		Subcommands: []*urfave.Command{
			setSecretCommand(),
			secrets.command(),
			{
				Name:      "show",
				Usage:     "Show a secret set's keys, assignments and recent use, but not its values",
				ArgsUsage: "NAME",
				Action:    apiAction(showSecret),
			},
			{
				Name:      "remove",
				Usage:     "Remove a secret set",
				ArgsUsage: "NAME",
				Flags: []urfave.Flag{&urfave.BoolFlag{
					Name: "force",
					Usage: "Remove the set even if apps use it; they keep running, but " +
						"cannot be deployed again while they refer to the missing set",
				}},
				Action: apiAction(removeSecret),
			},
			{
				Name:   "rekey",
				Usage:  "Re-encrypt all secrets with a new key",
				Action: apiAction(rekeySecrets),
				Description: `Use this if the encryption key may have been exposed. The old key can still decrypt
older copies of the database, so also change any secrets that they contain.

The encryption key is stored in the database, protected by a second key in the server's
key file (secret.key by default). Normally, this command replaces both keys.

If the server uses PostgreSQL and was started with --storage, other servers may have
their own copies of the key file, so this command does not change the file. Update it
yourself before you run this command: generate a key with "openssl rand -base64 32", and
insert it as the first line of the key file on every server, above the existing keys.`,
			},
		},
	}
}

func setSecretCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "set",
		Usage: "Create or update a secret set (a named group of KEY=VALUE secrets)",
		Description: `Keys and options that you omit are unchanged. KEY=@FILE reads a value from a file and
KEY=- reads it from stdin. The trailing newline of a single-line value is removed.
Avoid KEY=VALUE for sensitive values, because it is visible to other users and is
saved in your shell history.

To assign the set to nodes, use --node, --label or --all; this replaces any previous
assignment. Assigned nodes get the set immediately, so that you can use it there
with "beckon-agent run --secret NAME". Apps that use the set get the new values on
their next deploy.`,
		ArgsUsage: "NAME [KEY=VALUE...]",
		Flags: []urfave.Flag{
			&urfave.StringSliceFlag{
				Name: "base64",
				Usage: "Store the contents of a binary file as base64, given as `KEY=@FILE`; the app " +
					"that reads KEY must decode it",
			},
			&urfave.StringSliceFlag{Name: "unset", Usage: "Remove `KEY` from the set"},
			&urfave.StringSliceFlag{Name: "node", Usage: "Assign the set to `NODE`"},
			labelFlag("Assign the set to nodes that match every given `KEY=VALUE` label"),
			&urfave.BoolFlag{Name: "all", Usage: "Assign the set to all current and future nodes"},
			&urfave.BoolFlag{
				Name:  "apps-only",
				Usage: "Remove all node assignments, so that only apps can use the set",
			},
			&urfave.StringSliceFlag{
				Name:  "allow-app",
				Usage: "Allow only the app `NAME` to use the set; replaces the previous list",
			},
			&urfave.BoolFlag{Name: "allow-all-apps", Usage: "Remove the restriction set by --allow-app"},
			cmdline.AllowEmpty(&urfave.StringFlag{
				Name: "as-user",
				Usage: "Allow `USER` to read the set on its assigned nodes; root can always read it, " +
					"and \"\" allows only root",
			}),
		},
		Action: apiAction(setSecret),
	}
}

func setSecret(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	req := api.SetSecretRequest{Secret: name, Unset: inv.StringSlice("unset")}
	if req.Values, err = inv.secretValues(); err != nil {
		return err
	}
	if req.NodeSelector, err = inv.secretSelector(); err != nil {
		return err
	}
	if inv.IsSet("as-user") {
		req.AsUser = new(inv.String("as-user"))
	}
	switch {
	case inv.IsSet("allow-app") && inv.Bool("allow-all-apps"):
		return cmdline.Usagef("secret set: --allow-app cannot be combined with --allow-all-apps")
	case inv.IsSet("allow-app"):
		req.AllowedApps = new(inv.StringSlice("allow-app"))
	case inv.Bool("allow-all-apps"):
		req.AllowedApps = &[]string{}
	}
	if err := req.Validate(); err != nil {
		return cmdline.Usagef("secret set: %s", api.AsError(err).Detail)
	}
	req.WriteOptions = writeOptions(0)
	res, err := call(ctx, inv, api.SetSecret, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printSavedSecret(res.Value, len(req.Values)+len(req.Unset) > 0) })
}

// printSavedSecret prints who can use a set after a change, and what the change
// means for the apps that use it.
func (inv *invocation) printSavedSecret(s api.SetSecretResponse, valuesChanged bool) error {
	apps := "all apps"
	if len(s.AllowedApps) > 0 {
		apps = "app " + strings.Join(s.AllowedApps, ", ")
	}
	recipients := append([]string{apps}, describeSelector(s.Secret)...)
	err := inv.printf("secret set %s saved as version %d for %s", s.Name, s.Version, strings.Join(recipients, " and "))
	var allowed []string
	for _, app := range s.Apps {
		if len(s.AllowedApps) == 0 || slices.Contains(s.AllowedApps, app) {
			allowed = append(allowed, app)
		} else {
			inv.warn(fmt.Sprintf("app %s uses the set but is not allowed to, so its deploys will fail", app))
		}
	}
	switch {
	case valuesChanged && len(allowed) > 0:
		inv.infof("deploy these apps again to give them changed values: %s", strings.Join(allowed, ", "))
	case valuesChanged && len(s.Apps) == 0:
		inv.infof("to use it in an app, add `x-beckon: {secrets: [%s]}` to a service and deploy", s.Name)
	}
	return err
}

// secretValues reads the values from the arguments and --base64. Its errors
// never include a value.
func (inv *invocation) secretValues() (map[string]string, error) {
	values, stdinUsed := map[string]string{}, false
	for i, text := range slices.Concat(inv.Args().Tail(), inv.StringSlice("base64")) {
		encoded := i >= len(inv.Args().Tail())
		key, value, ok := strings.Cut(text, "=")
		path, fromFile := strings.CutPrefix(value, "@")
		if value == "-" {
			path, fromFile = "-", true
		}
		_, duplicate := values[key]
		switch {
		case !ok || encoded && !fromFile:
			return nil, cmdline.Usagef(
				"secret set: expected KEY=@FILE, KEY=- or KEY=VALUE (--base64 accepts only the first two)")
		case duplicate:
			return nil, cmdline.Usagef("secret set: duplicate key %s", key)
		case path == "-" && stdinUsed:
			return nil, cmdline.Usagef("secret set: only one value can come from stdin")
		}
		if fromFile {
			data, err := inv.readInput(path)
			if err != nil {
				return nil, err
			}
			stdinUsed = stdinUsed || path == "-"
			switch {
			case encoded:
				value = base64.StdEncoding.EncodeToString(data)
			case bytes.IndexByte(data, 0) >= 0 || !utf8.Valid(data):
				return nil, cmdline.Usagef(
					"secret set: the value of %s is binary; use --base64 %s and decode it in the app", key, text)
			default:
				value = trimSingleLine(string(data))
			}
		}
		values[key] = value
	}
	return values, nil
}

// trimSingleLine removes the trailing newline that editors and echo add to a
// single-line value. Multiline values, such as PEM keys, are unchanged.
func trimSingleLine(text string) string {
	if line, rest, _ := strings.Cut(text, "\n"); rest == "" {
		return strings.TrimSuffix(line, "\r")
	}
	return text
}

// secretSelector returns the node assignment from the flags, or nil to leave it
// unchanged.
func (inv *invocation) secretSelector() (*api.NodeSelector, error) {
	hasSelector := inv.IsSet("node") || inv.IsSet("label") || inv.IsSet("all")
	switch {
	case hasSelector && inv.Bool("apps-only"):
		return nil, cmdline.Usagef("secret set: --apps-only cannot be combined with --node, --label or --all")
	case !hasSelector && !inv.Bool("apps-only"):
		return nil, nil
	}
	labels, err := inv.keyValues("label")
	return &api.NodeSelector{Nodes: inv.StringSlice("node"), Labels: labels, AllNodes: inv.Bool("all")}, err
}

// describeSelector returns one phrase for each part of the set's node selector.
func describeSelector(s api.Secret) (parts []string) {
	if s.AllNodes {
		parts = append(parts, "all nodes")
	}
	if len(s.Nodes) > 0 {
		parts = append(parts, "node "+strings.Join(s.Nodes, ", "))
	}
	if len(s.Labels) > 0 {
		parts = append(parts, "nodes with "+formatPairs(s.Labels, ", "))
	}
	return parts
}

func showSecret(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.GetSecret, api.SecretRequest{Secret: name})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printSecret(res.Value) })
}

func (inv *invocation) printSecret(s api.SecretDetails) error {
	assigned := api.JoinNames(s.AssignedNodes, s.AssignedCount, len(s.AssignedNodes))
	err := inv.printFields([]field{
		{"name", s.Name},
		{"id", s.ID},
		{"version", formatNonzero(s.Version)},
		{"selector", strings.Join(describeSelector(s.Secret), " and ")},
		{"user", s.AsUser},
		{"nodes", assigned},
		{"allowed apps", formatAllowedApps(s.AllowedApps)},
		{"apps", strings.Join(s.Apps, ", ")},
		{"created", inv.timestamp(&s.CreatedAt)},
		{"updated", inv.timestamp(&s.UpdatedAt)},
	}...)
	if err != nil {
		return err
	}
	var values, deliveries, reads [][]string
	for _, v := range s.Values {
		values = append(values, []string{v.Name, formatNonzero(v.Version), formatSize(v.SizeBytes)})
	}
	for _, r := range s.Reads {
		result := "version " + formatNonzero(r.Version)
		if r.Denied {
			result = "denied"
		}
		reads = append(reads, []string{inv.relativeTime(&r.At), r.Node, r.User, r.Command, result})
	}
	for _, d := range s.Deliveries {
		deliveries = append(deliveries, []string{inv.relativeTime(&d.At), d.Node, d.App, formatNonzero(d.Version)})
	}
	return cmp.Or(
		printSection(inv, "KEY | SINCE VERSION | SIZE", values),
		printSection(inv, "DELIVERED | NODE | APP | VERSION", deliveries),
		printSection(inv, "READ | NODE | USER | COMMAND | RESULT", reads),
	)
}

func removeSecret(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.DeleteSecret, api.DeleteSecretRequest{
		WriteOptions: writeOptions(0), Secret: name, Force: inv.Bool("force"),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printf("secret set %s removed; online nodes delete it immediately", res.Value.Name)
	})
}

func rekeySecrets(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.RekeySecrets, api.RekeySecretsRequest{WriteOptions: writeOptions(0)})
	if err != nil {
		return err
	}
	inv.infof("Back up the server's secret key file now, because older copies may no longer decrypt the " +
		"database. If the server uses PostgreSQL and --storage, the file was not changed.")
	return inv.print(res, func() error { return inv.printf("re-encrypted all secrets with key %s", res.Value.ID) })
}
