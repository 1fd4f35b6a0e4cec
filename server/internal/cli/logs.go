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
		Usage:       "show what an app writes",
		ArgsUsage:   "APP",
		Description: "Its lines go to stdout. Why some are missing is said on stderr.",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "go on with what it writes, until you interrupt it"},
			&urfave.StringFlag{Name: "tail", Usage: "begin with the last `N` lines of each instance, or with all", DefaultText: "100, or all with --since,"},
			&urfave.StringFlag{Name: "since", Usage: "only what was written in the last `TIME`, as 10m"},
			&urfave.StringFlag{Name: "node", Usage: "only what is written on `NODE`"},
		},
		Action: verb(showLogs),
	}
}

const (
	// silence is after how long without a sign of life an answer is dead.
	silence = 5 * api.Keepalive / 2
	// mostPlaces fit into the address of a request.
	mostPlaces = 200
)

func showLogs(ctx context.Context, op *operator) error {
	name, err := op.subject()
	if err != nil {
		return err
	}
	since, err := op.life("since")
	if err != nil {
		return err
	}
	app, err := call(ctx, op, api.GetApp, api.AppRequest{App: name})
	if err != nil {
		return err
	}
	began := op.clock.now()
	req := api.AppLogsRequest{App: name, Node: op.String("node"), Tail: op.String("tail"), Follow: op.Bool("follow")}
	if since > 0 {
		req.Since = began.Add(-since)
	}
	v := &logView{operator: op, several: req.Node == "" && app.Value.Placement.Node == "", places: map[string]string{}}
	return v.watch(ctx, req, began)
}

// watch reads until the answer has ended or, of one that goes on, the caller has
// had enough. What breaks off goes on behind the last line: a reader that stands
// still, as a pager, is cut by the server after a while.
func (v *logView) watch(ctx context.Context, req api.AppLogsRequest, began time.Time) error {
	for pause := firstPause; ; pause = min(2*pause, 5*time.Second) {
		err := v.read(ctx, req)
		_, refused := errors.AsType[*api.Error](err)
		switch {
		case req.Follow && ctx.Err() != nil, cmdline.PipeClosed(v.out), err == nil && !req.Follow:
			return nil
		case refused && !passes(err), !v.open, !v.heard && !req.Follow:
			return err
		case v.heard:
			pause = firstPause
		case pause == 2*firstPause:
			v.tell("%v; trying on", err)
		}
		req.After = strings.Join(slices.Sorted(maps.Values(v.places)), ",")
		if req.Follow { // an instance of which no line is known has written all of it since
			req.Since, req.Tail = began, "all"
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// logView shows lines as they come.
type logView struct {
	*operator
	several bool              // nodes
	node    string            // of the last line
	places  map[string]string // by deployment, that of the last line
	open    bool              // the server has answered once
	heard   bool              // and in the last try
}

// read shows one answer, to its end.
func (v *logView) read(ctx context.Context, req api.AppLogsRequest) error {
	v.heard = false
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	body, err := client.Stream(ctx, v.client, api.GetAppLogs, req, "application/x-ndjson")
	if _, refused := errors.AsType[*api.Error](err); err != nil && !refused && ctx.Err() == nil {
		err = cmdline.Unreachable(err)
	}
	if err != nil {
		return err
	}
	defer body.Close()
	v.open, v.heard = true, true
	dead := time.AfterFunc(silence, cancel)
	defer dead.Stop()
	in, out := bufio.NewReaderSize(body, 64<<10), bufio.NewWriter(v.out)
	for {
		text, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(text) == 0 {
			return out.Flush()
		}
		if err != nil {
			return errors.Join(out.Flush(), cmdline.Unreachable(err))
		}
		dead.Reset(silence)
		if err := v.show(out, bytes.TrimSpace(text)); err != nil {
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

// show writes one line of an answer; an empty one is a sign of life.
func (v *logView) show(out *bufio.Writer, text []byte) error {
	if len(text) == 0 {
		return nil
	}
	var l api.AppLogLine
	if err := json.Unmarshal(text, &l); err != nil {
		return cmdline.Unreachable(err)
	}
	if l.LogLine != nil {
		v.several = v.several || v.node != "" && v.node != l.Node
		v.node, v.places[l.DeploymentID] = l.Node, l.Position()
		if len(v.places) > mostPlaces {
			delete(v.places, slices.Min(slices.Collect(maps.Keys(v.places)))) // the oldest deployment
		}
	}
	line := ""
	switch {
	case v.json:
		line = string(text)
	case l.LogLine == nil:
		v.tell("%s", l.Note)
		return nil
	case v.several:
		line = cmdline.Printable(l.Node + " | " + l.Line)
	default:
		line = cmdline.Printable(l.Line)
	}
	_, err := out.WriteString(line + "\n")
	return err
}
