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
		request: func(_ *operator, at api.PageRequest) api.ListSecretsRequest {
			return api.ListSecretsRequest{PageRequest: at}
		},
		head: "SECRET | VERSION | VALUES | NODES | USER | UPDATED",
		row: func(op *operator, s api.Secret) []string {
			return []string{s.Name, number(s.Version), fmt.Sprint(len(s.Values)), strings.Join(placesOf(s), ", "), s.AsUser, op.ago(&s.UpdatedAt)}
		},
		none: "no secret sets; create one with: beckon secret set NAME KEY=@FILE",
	}
	return &urfave.Command{
		Name:  "secret",
		Usage: "Manage secrets for apps and nodes",
		Subcommands: []*urfave.Command{
			setSecretCommand(),
			secrets.command(),
			{Name: "show", Usage: "Show a secret set's keys, assignments and recent reads, but not its values", ArgsUsage: "NAME", Action: verb(showSecret)},
			{
				Name: "remove", Aliases: []string{"delete"}, Usage: "Remove a secret set", ArgsUsage: "NAME",
				Flags:  []urfave.Flag{&urfave.BoolFlag{Name: "force", Usage: "Remove the set even if apps use it; they keep running but must be updated before the next deploy"}},
				Action: verb(removeSecret),
			},
			{
				Name: "rekey", Usage: "Re-encrypt all secrets with a new key", Action: verb(rekeySecrets),
				Description: `Use this if the encryption key may have been exposed. The old key can still decrypt
older copies of the database, so also change the secrets in those copies.`,
			},
		},
	}
}

func setSecretCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "set",
		Usage: "Create or update a secret set",
		Description: `Keys and options that you omit are unchanged. KEY=@FILE reads a value from a file and
KEY=- reads it from stdin. The trailing newline of a single-line value is removed.
Avoid KEY=VALUE for sensitive values, because it is visible to other users and is
saved in your shell history.

Any of --node, --label and --all replaces the previous node assignment. Nodes get
the set immediately, for use with "beckon-agent run --set NAME". Apps that use the
set get the new values on their next deploy.`,
		ArgsUsage: "NAME [KEY=VALUE...]",
		Flags: []urfave.Flag{
			&urfave.StringSliceFlag{Name: "base64", Usage: "Store a binary file, given as `KEY=@FILE`, in base64; the consumer must decode it"},
			&urfave.StringSliceFlag{Name: "unset", Usage: "Remove `KEY` from the set"},
			&urfave.StringSliceFlag{Name: "node", Usage: "Assign the set to `NODE`"},
			labelFlag("Assign the set to nodes that match every given `KEY=VALUE` label"),
			&urfave.BoolFlag{Name: "all", Usage: "Assign the set to all current and future nodes"},
			&urfave.BoolFlag{Name: "apps-only", Usage: "Remove all node assignments, so that only apps can use the set"},
			&urfave.StringFlag{Name: "as-user", Usage: "Allow the local `USER` to read the set in addition to root; \"\" clears this"},
		},
		Action: verb(setSecret),
	}
}

func setSecret(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	req := api.SetSecretRequest{Secret: name, Unset: op.StringSlice("unset")}
	if req.Values, err = op.secretValues(); err != nil {
		return err
	}
	if req.NodeSelector, err = op.secretPlaces(); err != nil {
		return err
	}
	if op.IsSet("as-user") {
		req.AsUser = new(op.String("as-user"))
	}
	if err := req.Validate(); err != nil {
		return cmdline.Usagef("secret set: %s", api.AsError(err).Detail)
	}
	req.WriteOptions = write(0)
	res, err := call(ctx, op, api.SetSecret, req)
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		s := res.Value.Secret
		if err := op.say("secret set %s saved as version %d for %s", s.Name, s.Version, cmp.Or(strings.Join(placesOf(s), " and "), "apps only")); err != nil {
			return err
		}
		op.tell("to use it in an app, run `beckon app put APP ... --secret %s` and deploy the app", s.Name)
		return nil
	})
}

// secretValues reads the values from the arguments and --base64. Its errors
// never include a value.
func (op *operator) secretValues() (map[string]string, error) {
	values, stdin := map[string]string{}, false
	for i, text := range slices.Concat(op.Args().Tail(), op.StringSlice("base64")) {
		encoded := i >= len(op.Args().Tail())
		key, value, ok := strings.Cut(text, "=")
		path, file := strings.CutPrefix(value, "@")
		if value == "-" {
			path, file = "-", true
		}
		_, twice := values[key]
		switch {
		case !ok || encoded && !file:
			return nil, cmdline.Usagef("secret set: expected KEY=@FILE, KEY=- or KEY=VALUE (--base64 accepts only the first two)")
		case twice:
			return nil, cmdline.Usagef("secret set: duplicate key %s", key)
		case path == "-" && stdin:
			return nil, cmdline.Usagef("secret set: only one value can come from stdin")
		}
		if file {
			data, err := op.read(path)
			if err != nil {
				return nil, err
			}
			stdin = stdin || path == "-"
			switch {
			case encoded:
				value = base64.StdEncoding.EncodeToString(data)
			case bytes.IndexByte(data, 0) >= 0 || !utf8.Valid(data):
				return nil, cmdline.Usagef("secret set: the value of %s is binary; use --base64 %s and decode it in the app", key, text)
			default:
				value = withoutEnd(string(data))
			}
		}
		values[key] = value
	}
	return values, nil
}

// trimSingleLine removes the trailing newline that editors and echo add to a
// single-line value. Multiline values, such as PEM keys, are unchanged.
func withoutEnd(text string) string {
	if line, rest, _ := strings.Cut(text, "\n"); rest == "" {
		return strings.TrimSuffix(line, "\r")
	}
	return text
}

// secretSelector returns the node assignment from the flags, or nil to leave it
// unchanged.
func (op *operator) secretPlaces() (*api.NodeSelector, error) {
	named := op.IsSet("node") || op.IsSet("label") || op.IsSet("all")
	switch {
	case named && op.Bool("apps-only"):
		return nil, cmdline.Usagef("secret set: --apps-only cannot be combined with --node, --label or --all")
	case !named && !op.Bool("apps-only"):
		return nil, nil
	}
	labels, err := op.keyValues("label")
	return &api.NodeSelector{Nodes: op.StringSlice("node"), Labels: labels, AllNodes: op.Bool("all")}, err
}

// describeSelector returns one phrase for each part of the set's node selector.
func placesOf(s api.Secret) (words []string) {
	if s.AllNodes {
		words = append(words, "all nodes")
	}
	if len(s.Nodes) > 0 {
		words = append(words, "node "+strings.Join(s.Nodes, ", "))
	}
	if len(s.Labels) > 0 {
		words = append(words, "nodes with "+pairs(s.Labels, ", "))
	}
	return words
}

func showSecret(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.GetSecret, api.SecretRequest{Secret: name})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.secret(res.Value) })
}

func (op *operator) secret(s api.SecretDetails) error {
	given := strings.Join(s.AssignedNodes, ", ")
	if more := s.AssignedCount - len(s.AssignedNodes); more > 0 {
		given += fmt.Sprintf(" and %d more", more)
	}
	err := op.fields([]field{
		{"name", s.Name},
		{"id", s.ID},
		{"version", number(s.Version)},
		{"selector", strings.Join(placesOf(s.Secret), " and ")},
		{"user", s.AsUser},
		{"nodes", given},
		{"apps", strings.Join(s.Apps, ", ")},
		{"created", op.moment(&s.CreatedAt)},
		{"updated", op.moment(&s.UpdatedAt)},
	}...)
	if err != nil {
		return err
	}
	var values, reads [][]string
	for _, v := range s.Values {
		values = append(values, []string{v.Name, number(v.Version), size(v.SizeBytes)})
	}
	for _, r := range s.Reads {
		what := "version " + number(r.Version)
		if r.Denied {
			what = "denied"
		}
		reads = append(reads, []string{op.ago(&r.At), r.Node, r.User, r.Command, what})
	}
	for _, t := range []struct {
		head string
		rows [][]string
	}{{"KEY | SINCE VERSION | SIZE", values}, {"READ | NODE | USER | COMMAND | RESULT", reads}} {
		if len(t.rows) == 0 {
			continue
		}
		if err := op.say(""); err != nil {
			return err
		}
		if err := op.table(t.head, t.rows); err != nil {
			return err
		}
	}
	return nil
}

func removeSecret(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.DeleteSecret, api.DeleteSecretRequest{WriteOptions: write(0), Secret: name, Force: op.Bool("force")})
	if err != nil {
		return err
	}
	return op.print(res, func() error {
		return op.say("secret set %s removed; online nodes delete it immediately", res.Value.Name)
	})
}

func rekeySecrets(ctx context.Context, op *operator) error {
	res, err := call(ctx, op, api.RekeySecrets, api.RekeySecretsRequest{WriteOptions: write(0)})
	if err != nil {
		return err
	}
	op.tell("Back up the server's secret key file now. Older copies can no longer decrypt the database.")
	return op.print(res, func() error { return op.say("re-encrypted all secrets with key %s", res.Value.ID) })
}
