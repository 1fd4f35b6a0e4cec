package cli

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func versionCommand() *urfave.Command {
	return &urfave.Command{
		Name:        "version",
		Usage:       "Show the client and server versions",
		Description: "The server version is omitted if you have no token or it is limited to certain apps.",
		Flags:       []urfave.Flag{&urfave.BoolFlag{Name: "client", Usage: "Do not contact the server"}},
		Action:      localAction(showVersion),
	}
}

// showVersion prints the client's version even if the server is unreachable.
func showVersion(ctx context.Context, inv *invocation) (err error) {
	platform := runtime.GOOS + "/" + runtime.GOARCH
	result := map[string]map[string]string{"client": {"version": inv.App.Version, "platform": platform}}
	fields := []field{{"client", inv.App.Version + " (" + platform + ")"}}
	if !inv.Bool("client") {
		var version string
		if version, err = inv.serverVersion(ctx); err == nil {
			result["server"] = map[string]string{"version": version, "url": inv.client.Base}
			fields = append(fields, field{"server", version + " (" + inv.client.Base + ")"})
		}
	}
	printErr := inv.print(result, func() error { return inv.printFields(fields...) })
	if errors.Is(err, api.OperatorTokenMissing) || errors.Is(err, api.InsufficientScope) {
		inv.infof("the server version is unavailable: %s", api.AsError(err).Detail)
		return printErr
	}
	return cmp.Or(err, printErr)
}

func (inv *invocation) serverVersion(ctx context.Context) (string, error) {
	if err := inv.connectToSelectedServer(); err != nil {
		return "", err
	}
	defer inv.client.HTTP.CloseIdleConnections()
	inv.client.HTTP.Timeout = 10 * time.Second
	status, err := call(withoutRetries(ctx), inv, api.GetStatus, api.StatusRequest{})
	return status.Value.Version, err
}
