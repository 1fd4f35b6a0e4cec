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
		usage:    "list the secret sets by name",
		endpoint: api.ListSecrets,
		request: func(_ *operator, at api.PageRequest) api.ListSecretsRequest {
			return api.ListSecretsRequest{PageRequest: at}
		},
		head: "SECRET | VERSION | VALUES | FOR | USER | CHANGED",
		row: func(op *operator, s api.Secret) []string {
			return []string{s.Name, number(s.Version), fmt.Sprint(len(s.Values)), strings.Join(placesOf(s), ", "), s.AsUser, op.ago(&s.UpdatedAt)}
		},
		none: "there are no secrets; make some with: beckon secret set NAME KEY=@FILE",
	}
	return &urfave.Command{
		Name:  "secret",
		Usage: "secrets: values that only some nodes and apps get, and nobody can read back",
		Subcommands: []*urfave.Command{
			setSecretCommand(),
			secrets.command(),
			{Name: "show", Usage: "show what is in a secret set but its values, who has it and who has read it", ArgsUsage: "NAME", Action: verb(showSecret)},
			{
				Name: "remove", Aliases: []string{"delete"}, Usage: "take a secret set away from all nodes and apps", ArgsUsage: "NAME",
				Flags:  []urfave.Flag{&urfave.BoolFlag{Name: "force", Usage: "though apps take it: they go on running, and cannot be deployed as they are"}},
				Action: verb(removeSecret),
			},
			{
				Name: "rekey", Usage: "encrypt all secrets in the server's database with a new key", Action: verb(rekeySecrets),
				Description: "For when somebody may have seen the old key, which is then of no use any more, but for older\n" +
					"copies of the database: change what was in those as well.",
			},
		},
	}
}

func setSecretCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "set",
		Usage: "make a secret set, or change what is named; the rest stays",
		Description: "KEY=@FILE takes the value from a file, and KEY=- from stdin. KEY=VALUE is for what is no secret:\n" +
			"other users of this machine see it on the command line, and your shell keeps it. A text of one\n" +
			"line loses the line break at its end; all else is taken as it is.\n\n" +
			"Nodes get the set at once, for `beckon-agent run --set NAME`, and apps that take it with their\n" +
			"next deploy.",
		ArgsUsage: "NAME [KEY=VALUE...]",
		Flags: []urfave.Flag{
			&urfave.StringSliceFlag{Name: "base64", Usage: "store the file of `KEY=@FILE` as base64, for what is no text: whoever uses the value decodes it; repeatable"},
			&urfave.StringSliceFlag{Name: "unset", Usage: "take the value `KEY` away; repeatable"},
			&urfave.StringSliceFlag{Name: "node", Usage: "`NODE` may have it; repeatable. What --node, --label and --all say takes the place of what they said before"},
			labelFlag("every node with the label `K=V` may have it; repeatable, for nodes that have all of them"),
			&urfave.BoolFlag{Name: "all", Usage: "all nodes may have it, those to come included"},
			&urfave.BoolFlag{Name: "apps-only", Usage: "no node may have it by itself any more"},
			&urfave.StringFlag{Name: "as-user", Usage: "`USER` of these nodes may have it, beside root; \"\" takes that back"},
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
		if err := op.say("secret set %s is stored, version %d, for %s", s.Name, s.Version, cmp.Or(strings.Join(placesOf(s), " and "), "apps only")); err != nil {
			return err
		}
		op.tell("an app takes it with its next deploy, after: beckon app put APP … --secret %s", s.Name)
		return nil
	})
}

// secretValues reads the values that the command line names. What is wrong with it
// is said without quoting any.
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
			return nil, cmdline.Usagef("secret set: a value is given as KEY=@FILE, KEY=- or KEY=VALUE, and --base64 takes one of the first two")
		case twice:
			return nil, cmdline.Usagef("secret set: %s is given twice", key)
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
				return nil, cmdline.Usagef("secret set: what %s is to be is no text; say --base64 %s, and decode it where it is used", key, text)
			default:
				value = withoutEnd(string(data))
			}
		}
		values[key] = value
	}
	return values, nil
}

// withoutEnd takes the end of the line from a text of one line: editors and echo
// put it there, and no password has one. A key of many lines may need it.
func withoutEnd(text string) string {
	if line, rest, _ := strings.Cut(text, "\n"); rest == "" {
		return strings.TrimSuffix(line, "\r")
	}
	return text
}

// secretPlaces is which nodes may have a set, where the command line says it.
func (op *operator) secretPlaces() (*api.NodeSelector, error) {
	named := op.IsSet("node") || op.IsSet("label") || op.IsSet("all")
	switch {
	case named && op.Bool("apps-only"):
		return nil, cmdline.Usagef("secret set: --apps-only does not go with --node, --label and --all")
	case !named && !op.Bool("apps-only"):
		return nil, nil
	}
	labels, err := op.keyValues("label")
	return &api.NodeSelector{Nodes: op.StringSlice("node"), Labels: labels, AllNodes: op.Bool("all")}, err
}

// placesOf are the nodes that may have a set by itself, in words.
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
		{"for", strings.Join(placesOf(s.Secret), " and ")},
		{"user", s.AsUser},
		{"given to", given},
		{"apps", strings.Join(s.Apps, ", ")},
		{"created", op.moment(&s.CreatedAt)},
		{"changed", op.moment(&s.UpdatedAt)},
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
			what = "refused"
		}
		reads = append(reads, []string{op.ago(&r.At), r.Node, r.User, r.Command, what})
	}
	for _, t := range []struct {
		head string
		rows [][]string
	}{{"VALUE | SINCE VERSION | SIZE", values}, {"READ | NODE | USER | PROGRAM | GOT", reads}} {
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
		return op.say("secret set %s is removed; nodes that are online drop it at once", res.Value.Name)
	})
}

func rekeySecrets(ctx context.Context, op *operator) error {
	res, err := call(ctx, op, api.RekeySecrets, api.RekeySecretsRequest{WriteOptions: write(0)})
	if err != nil {
		return err
	}
	op.tell("Back up the server's secret key file now: an older copy cannot read the database any more.")
	return op.print(res, func() error { return op.say("all secrets are encrypted with the new key %s", res.Value.ID) })
}
