package conformance

import (
	"bytes"
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// deploys has the node run a process that ends by itself after five minutes, and returns the
// command for it. It skips where the node runs none.
func (a *subject) deploys(ctx context.Context) (app, command string, err error) {
	said, err := a.until(ctx, "a hello with runtimes", 0, func(c call) bool {
		h := hello(c)
		return c.about(api.Heartbeat, "") && h != nil && h.Runtimes != nil
	})
	if err != nil || hello(said).Runtimes[string(api.RuntimeProcess)] == "" {
		return "", "", skip("no hello of the agent has the runtime " + string(api.RuntimeProcess))
	}
	content, err := archive()
	if err != nil {
		return "", "", err
	}
	file, err := client.Upload[api.PutFileResponse](ctx, a.operator, api.PutFile, nil, bytes.NewReader(content), int64(len(content)))
	if err != nil {
		return "", "", err
	}
	app = "sleep-" + file.SHA256[:8]
	if _, err := order(ctx, a, api.PutApp, api.PutAppRequest{App: app, Placement: api.Placement{Node: a.token.NodeID}, AppSpec: api.AppSpec{
		Archive: &api.Archive{FileID: file.ID}, Command: []string{"sh", "-c", "sleep 300"}, MinReadyS: 1, Restart: api.RestartNever,
	}}); err != nil {
		return "", "", err
	}
	made, err := order(ctx, a, api.DeployApp, api.ChangeAppRequest{App: app})
	if err != nil {
		return "", "", err
	}
	return app, made.Items[0].CommandID, nil
}

func (a *subject) runsArchives(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	app, command, err := a.deploys(ctx)
	if err != nil {
		return err
	}
	r, err := a.resulted(ctx, command)
	if err != nil {
		return err
	}
	if r.Status != api.OutcomeSucceeded {
		return expected("a process that lives for five minutes to be deployed", fmt.Sprintf("%s: %s", r.Status, r.Error))
	}
	gone, err := order(ctx, a, api.DeleteApp, api.ChangeAppRequest{App: app})
	if err != nil {
		return err
	}
	if r, err = a.resulted(ctx, gone.Items[0].ID); err == nil && r.Status != api.OutcomeSucceeded {
		err = expected("it to be removed", fmt.Sprintf("%s: %s", r.Status, r.Error))
	}
	return err
}

func (a *subject) checksFiles(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	a.answers(api.GetFile, changed(func(body []byte) []byte {
		other := bytes.Clone(body)
		other[0] ^= 1 // of the name in the archive, which is as good as before
		return other
	}))
	_, command, err := a.deploys(ctx)
	if err != nil {
		return err
	}
	r, err := a.resulted(ctx, command)
	if err == nil && r.Status != api.OutcomeFailed {
		err = expected("the deploy of a file that was changed on the way to fail", r.Status)
	}
	return err
}
