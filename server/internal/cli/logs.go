package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
		ArgsUsage:   "APP [SERVICE...]",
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
	// maxLogPositions limits the number of instances for which a reconnecting client
	// sends the position of the last line received, so that the positions fit in a URL.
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
	req.Service = strings.Join(inv.Args().Tail(), ",")
	if since > 0 {
		req.Since = start.Add(-since)
	}
	v := &logView{
		invocation:   inv,
		spec:         app.Value.Spec,
		multiNode:    req.Node == "" && app.Value.Placement.Node == "",
		multiService: cmp.Or(len(inv.Args().Tail()), len(app.Value.Spec.Services)) > 1,
		latest:       map[string]api.AppLogLine{},
	}
	for name, service := range v.spec.Services {
		if req.Service == "" || slices.Contains(req.Services(), name) {
			n := service.ReplicaCount()
			v.labelWidth = max(v.labelWidth, len(instanceLabel(name, n, n)))
		}
	}
	return v.watch(ctx, req, start)
}

// watch prints logs until the stream ends or, when following, until ctx is
// canceled. It resumes an interrupted stream after the last line received. This is
// needed even without --follow, because the server disconnects a client that stops
// reading, as happens when the output is piped to a pager.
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
		req.After = v.resumePositions()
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
	spec          api.AppSpec
	multiService  bool                      // prefix each line with its service
	multiNode     bool                      // prefix each line with its node
	node          string                    // node of the latest line
	latest        map[string]api.AppLogLine // latest line by instance ID
	labelWidth    int                       // width of the longest instance label in the spec
	prefixWidth   int                       // width of the longest prefix so far
	everConnected bool                      // some attempt has opened the stream
	connected     bool                      // the latest attempt opened the stream
}

// read opens the stream once and prints it until it ends.
func (v *logView) read(ctx context.Context, req api.AppLogsRequest) error {
	v.connected = false
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if v.everConnected && req.Follow {
		ctx = withoutRetries(ctx) // watch reconnects indefinitely
	}
	var body io.ReadCloser
	err := v.retry(ctx, func() (err error) {
		body, err = client.Stream(ctx, v.client, api.GetAppLogs, req, "application/x-ndjson")
		return err
	})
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
		v.updateResumePosition(l)
	}
	line := ""
	switch {
	case v.json:
		line = cmdline.PrintableJSON(string(data))
	case l.LogLine == nil:
		v.infof("%s", l.Note)
		return nil
	default:
		line = cmdline.Printable(v.prefix(l) + l.Line)
	}
	_, err := out.WriteString(line + "\n")
	return err
}

// updateResumePosition records l as the latest line of its instance.
func (v *logView) updateResumePosition(l api.AppLogLine) {
	v.multiNode = v.multiNode || v.node != "" && v.node != l.Node
	v.node, v.latest[l.InstanceID] = l.Node, l
	if len(v.latest) > maxLogPositions {
		oldest := slices.MinFunc(slices.Collect(maps.Values(v.latest)), func(a, b api.AppLogLine) int {
			return a.At.Compare(b.At)
		})
		delete(v.latest, oldest.InstanceID)
	}
}

// resumePositions returns the value of [api.AppLogsRequest.After] that resumes the
// stream.
func (v *logView) resumePositions() string {
	var resumePositions []string
	for _, id := range slices.Sorted(maps.Keys(v.latest)) {
		resumePositions = append(resumePositions, v.latest[id].Position())
	}
	return strings.Join(resumePositions, ",")
}

// prefix names the source of a line, omitting what all lines have in common.
func (v *logView) prefix(l api.AppLogLine) string {
	var parts []string
	if v.multiNode {
		parts = append(parts, l.Node)
	}
	service, known := v.spec.Services[l.Service]
	label := instanceLabel(l.Service, l.Replica, service.ReplicaCount())
	if label != "" && (v.multiService || !known || label != l.Service) {
		parts = append(parts, fmt.Sprintf("%-*s", v.labelWidth, label))
	}
	if len(parts) == 0 {
		return ""
	}
	source := strings.Join(parts, " ")
	v.prefixWidth = max(v.prefixWidth, len(source))
	return fmt.Sprintf("%-*s | ", v.prefixWidth, source)
}
