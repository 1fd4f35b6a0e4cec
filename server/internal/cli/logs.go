package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func logsCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "logs",
		Usage:       "Show an app's logs",
		ArgsUsage:   "APP",
		Description: "Log lines go to stdout. Notices about missing lines go to stderr.",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "Follow log output"},
			&urfave.StringFlag{
				Name:        "tail",
				Usage:       "Show the last `N` lines of each instance, or \"all\"",
				DefaultText: "100, or all with --since",
			},
			&urfave.StringFlag{Name: "since", Usage: "Show logs from the last `DURATION`, such as 10m"},
			&urfave.StringFlag{Name: "node", Usage: "Show logs from `NODE` only"},
		},
		Action: apiAction(showLogs),
	}
}

const (
	// logIdleTimeout is how long a stream may go without data or a keepalive.
	logIdleTimeout = 5 * api.Keepalive / 2
	// maxLogPositions limits the resume positions so that they fit in a URL.
	maxLogPositions = 200
)

func showLogs(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	since, err := inv.durationFlag("since")
	if err != nil {
		return err
	}
	app, err := call(ctx, inv, api.GetApp, api.AppRequest{App: name})
	if err != nil {
		return err
	}
	start := inv.clock.now()
	req := api.AppLogsRequest{App: name, Node: inv.String("node"), Tail: inv.String("tail"), Follow: inv.Bool("follow")}
	if since > 0 {
		req.Since = start.Add(-since)
	}
	v := &logView{
		invocation: inv, multiNode: req.Node == "" && app.Value.Placement.Node == "", positions: map[string]string{},
	}
	return v.watch(ctx, req, start)
}

// watch prints logs until the stream ends or, when following, until ctx is
// canceled. It resumes an interrupted stream after the last line received,
// because the server disconnects stalled readers such as pagers.
func (v *logView) watch(ctx context.Context, req api.AppLogsRequest, start time.Time) error {
	for delay := initialRetryDelay; ; delay = min(2*delay, 5*time.Second) {
		err := v.read(ctx, req)
		_, isAPIError := errors.AsType[*api.Error](err)
		switch {
		case req.Follow && ctx.Err() != nil, cmdline.PipeClosed(v.out), err == nil && !req.Follow:
			return nil
		case isAPIError && !isTransient(err), !v.everConnected, !v.connected && !req.Follow:
			return err
		case v.connected:
			delay = initialRetryDelay
		case delay == 2*initialRetryDelay:
			v.infof("%v; retrying", err)
		}
		req.After = strings.Join(slices.Sorted(maps.Values(v.positions)), ",")
		if req.Follow {
			// For an instance with no resume position, request everything
			// logged since the command started.
			req.Since, req.Tail = start, "all"
		}
		select {
		case <-ctx.Done():
		case <-time.After(delay):
		}
	}
}

// logView prints a log stream and tracks where to resume it.
type logView struct {
	*invocation
	multiNode     bool              // prefix each line with its node
	node          string            // node of the latest line
	positions     map[string]string // latest position by deployment ID
	everConnected bool              // some attempt has opened the stream
	connected     bool              // the latest attempt opened the stream
}

// read opens the stream once and prints it until it ends.
func (v *logView) read(ctx context.Context, req api.AppLogsRequest) error {
	v.connected = false
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	body, err := client.Stream(ctx, v.client, api.GetAppLogs, req, "application/x-ndjson")
	if _, isAPIError := errors.AsType[*api.Error](err); err != nil && !isAPIError && ctx.Err() == nil {
		err = cmdline.Unreachable(err)
	}
	if err != nil {
		return err
	}
	defer body.Close()
	v.everConnected, v.connected = true, true
	idleTimer := time.AfterFunc(logIdleTimeout, cancel)
	defer idleTimer.Stop()
	in, out := bufio.NewReaderSize(body, 64<<10), bufio.NewWriter(v.out)
	for {
		text, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(text) == 0 {
			return out.Flush()
		}
		if err != nil {
			return errors.Join(out.Flush(), cmdline.Unreachable(err))
		}
		idleTimer.Reset(logIdleTimeout)
		if err := v.printLine(out, bytes.TrimSpace(text)); err != nil {
			return err
		}
		if in.Buffered() > 0 {
			continue
		}
		if err := out.Flush(); err != nil || cmdline.PipeClosed(v.out) {
			return err
		}
	}
}

// printLine prints one line of the response. Empty lines are keepalives.
func (v *logView) printLine(out *bufio.Writer, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	var l api.AppLogLine
	if err := json.Unmarshal(data, &l); err != nil {
		return cmdline.Unreachable(err)
	}
	if l.LogLine != nil {
		v.multiNode = v.multiNode || v.node != "" && v.node != l.Node
		v.node, v.positions[l.DeploymentID] = l.Node, l.Position()
		if len(v.positions) > maxLogPositions {
			delete(v.positions, slices.Min(slices.Collect(maps.Keys(v.positions)))) // the oldest deployment
		}
	}
	line := ""
	switch {
	case v.json:
		line = string(data)
	case l.LogLine == nil:
		v.infof("%s", l.Note)
		return nil
	case v.multiNode:
		line = cmdline.Printable(l.Node + " | " + l.Line)
	default:
		line = cmdline.Printable(l.Line)
	}
	_, err := out.WriteString(line + "\n")
	return err
}
