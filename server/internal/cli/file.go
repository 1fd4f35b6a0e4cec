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
		request: func(_ *operator, at api.PageRequest) api.ListFilesRequest {
			return api.ListFilesRequest{PageRequest: at}
		},
		head: "FILE | SIZE | UPLOADED | SHA256",
		row: func(op *operator, f api.File) []string {
			return []string{f.ID, size(f.SizeBytes), op.ago(&f.CreatedAt), f.SHA256}
		},
		none: "no files; upload a directory with: beckon app push APP DIR",
	}
	return &urfave.Command{
		Name:  "file",
		Usage: "Manage uploaded archives",
		Subcommands: []*urfave.Command{
			files.command(),
			{
				Name: "remove", Usage: "Remove an unused file", ArgsUsage: "ID", Action: verb(removeFile),
				Description: "Files that have been unused for a day are removed automatically.",
			},
		},
	}
}

func removeFile(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.DeleteFile, api.DeleteFileRequest{WriteOptions: write(0), ID: id})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.say("file %s removed", res.Value.ID) })
}
