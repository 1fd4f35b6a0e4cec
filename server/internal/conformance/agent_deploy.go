package conformance

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"regexp"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// deploySleep deploys a process that exits after five minutes, and returns the
// app name and the command ID. It skips the rule if the agent has no process
// runtime.
func (a *agentFixture) deploySleep(ctx context.Context) (app, command string, err error) {
	// A hello is the heartbeat field with host details, including the runtimes.
	heartbeat, err := a.waitFor(ctx, "a hello with runtimes", 0, func(x exchange) bool {
		h := helloOf(x)
		return x.is(api.Heartbeat, "") && h != nil && h.Runtimes != nil
	})
	if err != nil || helloOf(heartbeat).Runtimes[string(api.RuntimeProcess)] == "" {
		return "", "", skip("the agent does not advertise the runtime " + string(api.RuntimeProcess))
	}
	content, err := randomArchive()
	if err != nil {
		return "", "", err
	}
	file, err := client.Upload[api.PutFileResponse](ctx, a.operator, api.PutFile, nil,
		bytes.NewReader(content), int64(len(content)))
	if err != nil {
		return "", "", err
	}
	app = "sleep-" + file.SHA256[:8]
	req := api.DeployAppRequest{App: app}
	req.Node = a.token.NodeID
	req.SingleService = api.SingleService{
		Archive:   &api.Archive{FileID: file.ID},
		Command:   []string{"sh", "-c", "sleep 300"},
		MinReadyS: 1,
		Restart:   api.RestartNo,
	}
	deployments, err := asOperator(ctx, a, api.DeployApp, req)
	if err != nil {
		return "", "", err
	}
	return app, deployments.Items[0].CommandID, nil
}

func (a *agentFixture) checkArchiveDeployment(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	app, command, err := a.deploySleep(ctx)
	if err != nil {
		return err
	}
	r, err := a.waitForResult(ctx, command)
	if err != nil {
		return err
	}
	if r.Status != api.OutcomeSucceeded {
		return expected("the deploy command to succeed", fmt.Sprintf("%s: %s", r.Status, r.Error))
	}
	removals, err := asOperator(ctx, a, api.DeleteApp, api.DeleteAppRequest{App: app})
	if err != nil {
		return err
	}
	if r, err = a.waitForResult(ctx, removals.Items[0].ID); err == nil && r.Status != api.OutcomeSucceeded {
		err = expected("the remove command to succeed", fmt.Sprintf("%s: %s", r.Status, r.Error))
	}
	return err
}

func (a *agentFixture) checkFileDigest(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	// Corrupt the file content, which follows the tar header and has no
	// checksum. The archive stays valid, so only the digest reveals the change.
	const tarHeaderSize = 512
	a.setStub(api.GetFile, rewriteBody(func(body []byte) []byte {
		tampered := bytes.Clone(body)
		if len(tampered) > tarHeaderSize {
			tampered[tarHeaderSize] ^= 1
		}
		return tampered
	}))
	_, command, err := a.deploySleep(ctx)
	if err != nil {
		return err
	}
	r, err := a.waitForResult(ctx, command)
	if err == nil && r.Status != api.OutcomeFailed {
		err = expected("the deployment of a tampered file to fail", r.Status)
	}
	return err
}

// checkRevisionDigest changes the digest in a deploy command and signs it again.
// The revision that the agent receives when it acknowledges the command is then
// valid, but does not match the signed digest.
func (a *agentFixture) checkRevisionDigest(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	digest := regexp.MustCompile(`"revision_sha256":"\w+"`)
	a.setStub(api.FetchCommands, rewriteBody(func(body []byte) []byte {
		var res api.CommandsResponse
		if json.Unmarshal(body, &res) != nil {
			return body
		}
		for i, raw := range res.Commands {
			var item api.CommandItem
			if json.Unmarshal(raw, &item) != nil {
				return body
			}
			data := digest.ReplaceAllString(item.Data, fmt.Sprintf(`"revision_sha256":"%064d"`, 0))
			item.Envelope = a.signer.Sign(seal.TagCommand, a.token.NodeID, item.Seq, []byte(data))
			res.Commands[i], _ = json.Marshal(item) // cannot fail
		}
		body, _ = json.Marshal(res)
		return body
	}))
	_, command, err := a.deploySleep(ctx)
	if err != nil {
		return err
	}
	r, err := a.waitForResult(ctx, command)
	if err == nil && r.Status != api.OutcomeFailed && r.Status != api.OutcomeRejected {
		err = expected("the deployment of a substituted revision to fail", r.Status)
	}
	return err
}
