package cli

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func statusCommand() *urfave.Command {
	return &urfave.Command{Name: "status", Usage: "Show server and cluster status", Action: verb(showStatus)}
}

func showStatus(ctx context.Context, op *operator) error {
	res, err := call(ctx, op, api.GetStatus, api.StatusRequest{})
	if err != nil {
		return err
	}
	s := res.Value
	return op.print(res, func() error {
		all := []field{
			{"server", op.client.Base},
			{"version", s.Version},
			{"protocol", protocols(s)},
			{"started", op.moment(&s.StartedAt)},
			{"agent URL", s.AgentURL},
			{"CA pin", s.CASHA256},
			{"active nodes", counts(s.Nodes)},
			{"transports", counts(s.ByTransport)},
			{"deployments", counts(s.Deployments)},
			{"open commands", counts(s.Commands)},
		}
		if s.Awaiting > 0 {
			all = append(all, field{"awaiting approval", number(s.Awaiting) + ", see: beckon node list --status awaiting_approval"})
		}
		if s.Orphans > 0 {
			all = append(all, field{"orphans", number(s.Orphans) + ", see: beckon orphan list"})
		}
		return op.fields(all...)
	})
}

func protocols(s api.Status) string {
	if s.ProtocolMin == s.ProtocolMax {
		return number(s.ProtocolMax)
	}
	return fmt.Sprintf("%d to %d", s.ProtocolMin, s.ProtocolMax)
}
