package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// simulatedAgent makes the requests of an agent whose commands succeed at once.
// It has its own connection, event stream and heartbeats.
type simulatedAgent struct {
	client *client.Client

	// State of runCommands.
	lastSeq      int64
	deploymentID string
}

// heartbeat sends the heartbeat with the given number, starting at 1.
func (a *simulatedAgent) heartbeat(ctx context.Context, seq int64) error {
	req := api.HeartbeatRequest{
		CPUCores: 8, MemBytes: 32 << 30, DiskBytes: 512 << 30, Seq: seq,
		TransportStatus: &api.TransportStatus{Transport: "stream"},
	}
	if seq == 1 {
		req.Hello = &api.Hello{
			OS: "linux", Arch: "amd64", Capabilities: api.Capabilities(),
			Runtimes: map[string]string{"docker": "28.2.2"},
		}
	}
	_, err := client.Call(ctx, a.client, api.Heartbeat, req)
	return err
}

// runHeartbeats sends the second heartbeat after delay, and the others at the
// default interval. It returns when one fails or ctx is done.
func (a *simulatedAgent) runHeartbeats(ctx context.Context, delay time.Duration) error {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	for seq := int64(2); ; seq++ {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
		}
		timer.Reset(api.HeartbeatInterval)
		if err := a.heartbeat(ctx, seq); err != nil {
			return fmt.Errorf("send heartbeat: %w", err)
		}
	}
}

// runCommands runs the commands that the event stream announces. It returns
// when a request fails or ctx is done.
func (a *simulatedAgent) runCommands(ctx context.Context) error {
	var cursor int64
	for {
		stream, err := client.Stream(ctx, a.client, api.Stream, struct{}{}, "text/event-stream")
		if err != nil {
			return fmt.Errorf("open stream: %w", err)
		}
		lines := bufio.NewScanner(stream)
		for err == nil && lines.Scan() {
			var cursors api.Cursors
			if data, ok := strings.CutPrefix(lines.Text(), "data:"); ok {
				err = json.Unmarshal([]byte(data), &cursors)
			}
			if cursors.Commands != nil && *cursors.Commands > cursor {
				cursor, err = a.fetchAndRun(ctx)
			}
		}
		if err := errors.Join(err, lines.Err(), stream.Close()); err != nil {
			return err
		}
	}
}

func (a *simulatedAgent) fetchAndRun(ctx context.Context) (cursor int64, err error) {
	queue, err := client.Call(ctx, a.client, api.FetchCommands, api.CommandsRequest{After: a.lastSeq})
	if err != nil {
		return 0, fmt.Errorf("fetch commands: %w", err)
	}
	for _, encoded := range queue.Commands {
		var item api.CommandItem
		var c api.Command
		if err := json.Unmarshal(encoded, &item); err != nil {
			return 0, err
		}
		if err := json.Unmarshal([]byte(item.Data), &c); err != nil {
			return 0, err
		}
		if err := a.run(ctx, c); err != nil {
			return 0, fmt.Errorf("run %s command: %w", c.Kind, err)
		}
		a.lastSeq = item.Seq
	}
	return queue.Cursor, nil
}

// run acknowledges a deploy or stop command, and sends its result and the
// deployment's new state.
func (a *simulatedAgent) run(ctx context.Context, c api.Command) error {
	_, err := client.Call(ctx, a.client, api.Ack, api.AckRequest{ID: c.ID, Capabilities: api.Capabilities()})
	if err != nil {
		return err
	}
	instances := []api.Instance{{Service: "web", Replica: 1, ID: c.ID, Runtime: "docker", State: api.InstanceStopped}}
	state := api.DeploymentReport{DeploymentID: a.deploymentID, State: api.DeploymentStopped, Instances: instances}
	var output any = state
	if c.Kind == api.Deploy.Name() {
		var p api.DeployPayload
		if err := json.Unmarshal(c.Payload, &p); err != nil {
			return err
		}
		a.deploymentID, instances[0].State = p.DeploymentID, api.InstanceRunning
		state.DeploymentID, state.State = p.DeploymentID, api.DeploymentRunning
		output = api.DeployResult{Instances: instances}
	}
	res := api.Result{Status: api.OutcomeSucceeded, Attempt: 1}
	if res.Output, err = json.Marshal(output); err != nil {
		return err
	}
	if _, err := client.Call(ctx, a.client, api.PostResult, api.ResultRequest{ID: c.ID, Result: res}); err != nil {
		return err
	}
	_, err = client.Call(ctx, a.client, api.PostReport, api.Report{
		AsOf: new(time.Now().UTC()), Deployments: []api.DeploymentReport{state}, Volumes: []api.VolumeStatus{},
	})
	return err
}
