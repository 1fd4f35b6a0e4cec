package cli

import (
	"context"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func fileCommand() *urfave.Command {
	files := list[api.ListFilesRequest, api.File]{
		usage:    "List uploaded files, newest first",
		endpoint: api.ListFiles,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListFilesRequest {
			return api.ListFilesRequest{PageRequest: pageReq}
		},
		header: "FILE | SIZE | UPLOADED | SHA256",
		row: func(inv *invocation, f api.File) []string {
			return []string{f.ID, formatSize(f.SizeBytes), inv.relativeTime(&f.CreatedAt), f.SHA256}
		},
		emptyMessage: "no files; upload a directory with: beckon app push APP DIR",
	}
	return &urfave.Command{
		Name:  "file",
		Usage: "Manage uploaded files",
		Description: `"beckon deploy" uploads each relative bind mount, and "beckon app push" uploads a
directory. Each upload is one .tar.gz file, which the server stores encrypted.`,
		Subcommands: []*urfave.Command{
			files.command(),
			{
				Name:        "remove",
				Usage:       "Remove an unused file",
				ArgsUsage:   "ID",
				Action:      apiAction(removeFile),
				Description: "Files that have been unused for a day are removed automatically.",
			},
		},
	}
}

func removeFile(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.DeleteFile, api.DeleteFileRequest{WriteOptions: writeOptions(0), ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("file %s removed", res.Value.ID) })
}
