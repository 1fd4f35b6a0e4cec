package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/release"
	urfave "github.com/urfave/cli/v2"
)

func releaseCommand() *urfave.Command {
	releases := list[api.ListAgentReleasesRequest, api.AgentRelease]{
		usage:    "List agent releases, most recently added first",
		endpoint: api.ListAgentReleases,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListAgentReleasesRequest {
			return api.ListAgentReleasesRequest{PageRequest: pageReq}
		},
		header: "VERSION | PLATFORMS | NODES | SOURCE | DEFAULT | ADDED",
		row: func(inv *invocation, r api.AgentRelease) []string {
			var platforms []string
			for _, b := range r.Binaries {
				platforms = append(platforms, b.Platform())
			}
			source, isDefault := "uploaded", placeholder
			if r.Bundled {
				source = "bundled"
			}
			if r.Default {
				isDefault = "yes"
			}
			return []string{
				r.Version, strings.Join(platforms, ","), strconv.Itoa(r.Nodes), source, isDefault,
				inv.relativeTime(&r.CreatedAt),
			}
		},
		emptyMessage: "no releases; add one with: beckon release add FILE",
	}
	return &urfave.Command{
		Name:  "release",
		Usage: "Manage the agent binaries that nodes install and upgrade to",
		Description: `A release is a version of the agent, with one binary per platform. At startup, the
server imports the release that is bundled with it. "beckon node upgrade" moves nodes
to any release.

The install command from "beckon token create" installs the default release. This is the
first of the following that exists: the bundled release, the release with the same
version as the server, or the most recently added release.`,
		Subcommands: []*urfave.Command{
			{
				Name:      "add",
				Usage:     "Upload agent binaries",
				ArgsUsage: "FILE...",
				Description: `The server reads the version and platform from each file. For a directory, the files
in it that are named beckon-agent or beckon-agent-linux-ARCH are uploaded. Uploading
a binary again repairs the server's copy.`,
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name: "version",
						Usage: "`VERSION` that the binaries print with --version; " +
							"needed only if it cannot be read from the files",
					},
				},
				Action: apiAction(addRelease),
			},
			releases.command(),
			{
				Name:      "remove",
				Usage:     "Remove a release",
				ArgsUsage: "VERSION",
				Description: `Nodes that run the release are not affected, and install commands that use it keep
working until their tokens expire.`,
				Action: apiAction(removeRelease),
			},
		},
	}
}

func addRelease(ctx context.Context, inv *invocation) error {
	paths, err := agentBinaryPaths(inv.Args().Slice())
	if err != nil {
		return err
	}
	var added []api.AddAgentBinaryResponse
	for _, path := range paths {
		res, err := inv.uploadAgentBinary(ctx, path)
		if err != nil {
			return err
		}
		added = append(added, res)
		if inv.json {
			continue
		}
		format := "added %s for %s from %s"
		if !res.Created {
			format = "release %s already has the binary for %s from %s"
		}
		if err := inv.printf(format, res.Release.Version, res.Binary.Platform(), path); err != nil {
			return err
		}
	}
	return inv.print(added, func() error {
		inv.infof("To upgrade nodes, run: beckon node upgrade --to %s", added[len(added)-1].Release.Version)
		return nil
	})
}

// agentBinaryPaths replaces each directory in args with the agent binaries in it.
func agentBinaryPaths(args []string) (paths []string, err error) {
	for _, arg := range args {
		info, err := os.Stat(arg)
		switch {
		case err != nil:
			return nil, cmdline.Usagef("%v", err)
		case info.Mode().IsRegular():
			paths = append(paths, arg)
			continue
		case !info.IsDir():
			return nil, cmdline.Usagef("%s is not a regular file or a directory", arg)
		}
		found, err := release.FindBinaries(arg)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, cmdline.Usagef("%s has no file named beckon-agent or beckon-agent-linux-ARCH", arg)
		}
		paths = append(paths, found...)
	}
	return paths, nil
}

func (inv *invocation) uploadAgentBinary(ctx context.Context, path string) (res api.AddAgentBinaryResponse, err error) {
	f, err := os.Open(path)
	if err != nil {
		return res, cmdline.Usagef("%v", err)
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(sum, io.LimitReader(f, api.MaxAgentBinary+1))
	if err != nil {
		return res, err
	}
	if size > api.MaxAgentBinary {
		return res, cmdline.Usagef("%s is larger than the limit of %s", path, formatSize(api.MaxAgentBinary))
	}
	e := api.AddAgentBinary
	target, header := e.Encode(api.AddAgentBinaryRequest{
		Digest: api.Digest(sum.Sum(nil)), Version: inv.String("version"),
	})
	e.Path = target
	res, err = uploadContent[api.AddAgentBinaryResponse](ctx, inv, path, e, header, f, size)
	if rejection, ok := errors.AsType[*api.Error](err); ok {
		rejection.Detail = path + ": " + rejection.Detail
	} else if err != nil && ctx.Err() == nil {
		err = cmdline.WithHint(cmdline.Unreachable(err), "it is safe to run the command again")
	}
	return res, err
}

func removeRelease(ctx context.Context, inv *invocation) error {
	version, err := api.ParseVersion(inv.Args().First())
	if err != nil {
		return cmdline.Usagef("%v", err)
	}
	res, err := call(ctx, inv, api.DeleteAgentRelease,
		api.DeleteAgentReleaseRequest{WriteOptions: writeOptions(0), Version: version})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("release %s removed", res.Value.Version) })
}
