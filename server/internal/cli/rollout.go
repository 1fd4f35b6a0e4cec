package cli

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func rolloutCommand() *urfave.Command {
	rollouts := list[api.ListRolloutsRequest, api.Rollout]{
		usage: "List rollouts, newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "state", Usage: "Filter by `STATE`, such as running or paused"},
			&urfave.StringFlag{Name: "kind", Usage: "Filter by `KIND`: app or agent"},
		},
		endpoint: api.ListRollouts,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListRolloutsRequest {
			return api.ListRolloutsRequest{
				PageRequest: pageReq, App: inv.String("app"), State: api.RolloutState(inv.String("state")),
				Kind: api.RolloutKind(inv.String("kind")),
			}
		},
		header: "ROLLOUT | APP | REVISION | STATE | CREATED | NODES",
		row: func(inv *invocation, r api.Rollout) []string {
			return []string{
				r.ID, cmp.Or(r.App, "(agent)"), cmp.Or(r.AgentVersion, formatNonzero(r.Revision)),
				string(r.State), inv.relativeTime(&r.CreatedAt), rolloutSummary(r),
			}
		},
		emptyMessage: "no rollouts; start one with: beckon deploy",
	}
	return &urfave.Command{
		Name:  "rollout",
		Usage: "Inspect and control rollouts",
		Description: `Every deploy starts a rollout, which updates the app's nodes in batches and stops if
they fail. An app name refers to that app's latest rollout. Agent upgrades
("beckon node upgrade") are rollouts too; refer to them by ID.`,
		Subcommands: []*urfave.Command{
			rollouts.command(),
			rolloutStatusCommand(),
			{
				Name:      "pause",
				Usage:     "Pause a rollout; node updates that have already started continue",
				ArgsUsage: "APP|ID",
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					return changeRollout(ctx, inv, api.PauseRollout, inv.changeRolloutRequest())
				}),
			},
			{
				Name:      "resume",
				Usage:     "Resume a paused rollout, retrying its failed nodes first",
				ArgsUsage: "APP|ID",
				Flags: []urfave.Flag{
					&urfave.BoolFlag{Name: "skip-failed", Usage: "Continue without the nodes that have failed so far"},
				},
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					return changeRollout(ctx, inv, api.ResumeRollout, api.ResumeRolloutRequest{
						ChangeRolloutRequest: inv.changeRolloutRequest(), SkipFailed: inv.Bool("skip-failed"),
					})
				}),
			},
			{
				Name:      "cancel",
				Usage:     "Cancel a rollout; updated nodes keep the new revision",
				ArgsUsage: "APP|ID",
				Action: apiAction(func(ctx context.Context, inv *invocation) error {
					return changeRollout(ctx, inv, api.CancelRollout, inv.changeRolloutRequest())
				}),
			},
		},
	}
}

func rolloutStatusCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "status",
		Usage:       "Show a rollout's progress and failures",
		Description: "With --watch, the exit code is 0 only if the rollout completes without failures.",
		ArgsUsage:   "APP|ID",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "Wait until the rollout finishes or pauses"},
			&urfave.DurationFlag{Name: "timeout", Value: deployTimeout, Usage: "Stop watching after `DURATION`"},
			&urfave.BoolFlag{Name: "nodes", Usage: "List every node instead of the summary"},
		},
		Action: apiAction(showRollout),
	}
}

func showRollout(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	watch, timeout := inv.Bool("watch"), inv.Duration("timeout")
	if timeout <= 0 || inv.IsSet("timeout") && !watch {
		return cmdline.Usagef("--timeout requires --watch and must be positive")
	}
	limit := waitLimit{timeout, time.Now().Add(timeout)}
	res, err := call(ctx, inv, api.GetRollout, api.RolloutRequest{Rollout: name})
	if err != nil {
		return err
	}
	if watch {
		if res, err = inv.followRollout(ctx, limit, res); err != nil {
			return cmdline.WithHint(err, backgroundHint(rolloutStatusCmd(name)))
		}
	}
	r := res.Value
	if inv.Bool("nodes") {
		err = inv.printRolloutNodes(ctx, r.ID)
	} else {
		err = inv.print(res, func() error {
			return cmp.Or(inv.printFields(rolloutFields(inv, r)...), inv.printRolloutProblems(ctx, r))
		})
	}
	switch {
	case err != nil:
		return err
	case watch:
		return rolloutError(r, limit)
	case !r.State.Terminal():
		inv.infof("%s", rolloutHint(r))
	}
	return nil
}

func (inv *invocation) printRolloutNodes(ctx context.Context, id string) error {
	nodes := list[api.ListRolloutNodesRequest, api.RolloutNode]{
		endpoint: api.ListRolloutNodes,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListRolloutNodesRequest {
			return api.ListRolloutNodesRequest{PageRequest: pageReq, Rollout: id}
		},
		header: "NODE | BATCH | STATE | DEPLOYMENT | MESSAGE",
		row: func(_ *invocation, n api.RolloutNode) []string {
			return []string{
				cmp.Or(n.Node, n.NodeID), formatNonzero(n.Batch), string(n.State), n.DeploymentID,
				truncate(n.Message, 80),
			}
		},
		emptyMessage: "no nodes",
	}
	page, err := nodes.collect(ctx, inv, "", math.MaxInt)
	if err != nil {
		return err
	}
	return nodes.print(inv, page)
}

func (inv *invocation) changeRolloutRequest() api.ChangeRolloutRequest {
	return api.ChangeRolloutRequest{WriteOptions: writeOptions(0), Rollout: inv.Args().First()}
}

func changeRollout[Req any](ctx context.Context, inv *invocation, e api.Endpoint[Req, api.Rollout], req Req) error {
	if _, err := inv.nameArg(); err != nil {
		return err
	}
	res, err := call(ctx, inv, e, req)
	if err != nil {
		return err
	}
	r := res.Value
	return inv.print(res, func() error {
		defer inv.infof("%s", rolloutHint(r))
		return inv.printf("%s", describeRollout(r))
	})
}

// pollRollout fetches a rollout with a long poll. The server responds as soon as the
// rollout stops running, or after maxPollDelay so that the caller can report progress.
func (inv *invocation) pollRollout(ctx context.Context, id string) (withRawJSON[api.Rollout], error) {
	return call(ctx, inv, api.GetRollout, api.RolloutRequest{Rollout: id, Wait: longPollWait(time.Now())})
}

// followRollout reports a rollout's progress until it stops running or the wait
// times out, and returns its latest state.
func (inv *invocation) followRollout(
	ctx context.Context, limit waitLimit, res withRawJSON[api.Rollout],
) (withRawJSON[api.Rollout], error) {
	if res.Value.State != api.RolloutRunning {
		return res, nil
	}
	_, err := inv.poll(ctx, limit, func(ctx context.Context) (bool, error) {
		inv.reportRollout(ctx, res.Value)
		latest, err := inv.pollRollout(ctx, res.Value.ID)
		if err == nil {
			res = latest
		}
		return res.Value.State != api.RolloutRunning, err
	})
	return res, err
}
