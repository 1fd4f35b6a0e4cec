package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	urfave "github.com/urfave/cli/v2"
)

func storageFlags() []urfave.Flag {
	return withEnvVars([]urfave.Flag{
		&urfave.StringFlag{
			Name:        "storage",
			Usage:       "`LOCATION` of uploads and images, which servers can share: a directory or s3://BUCKET/PREFIX",
			DefaultText: "the data directory",
		},
		&urfave.StringFlag{
			Name:        "backup-storage",
			Usage:       "`LOCATION` for database, volume and scheduled server backups: a directory or s3://BUCKET/PREFIX",
			DefaultText: "the backups/ directory under --storage",
		},
		&urfave.StringFlag{
			Name:        "s3-endpoint",
			Usage:       "`URL` of an S3-compatible service; credentials come from the AWS_* variables or files",
			DefaultText: "Amazon S3",
		},
		&urfave.StringFlag{Name: "s3-region", Usage: "`REGION` of the S3 bucket", DefaultText: "detected"},
	})
}

func transferFlags() []urfave.Flag {
	return []urfave.Flag{&urfave.StringFlag{
		Name:  "max-transfer-size",
		Value: fmt.Sprintf("%dGiB", transfer.DefaultMaxSize>>30),
		Usage: "Reject dumps and off-node backup copies larger than `SIZE`",
	}}
}

// openServerBackup opens the argument of the restore command. An existing file
// takes precedence over backup storage, which the environment may have configured.
func (inv *invocation) openServerBackup(ctx context.Context, hasPassphrase bool) (io.ReadCloser, error) {
	arg := inv.Args().First()
	if arg == "-" {
		return io.NopCloser(inv.App.Reader), nil
	}
	file, err := os.Open(arg)
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return file, err
	case arg != api.LatestBackup && inv.String("backup-storage") == "" && inv.String("storage") == "":
		return nil, cmdline.Usagef("file %s does not exist", arg)
	case !hasPassphrase: // decryption also authenticates the backup
		return nil, cmdline.Usagef("file %s does not exist, and restoring from backup storage requires "+
			"--passphrase-file", arg)
	}
	name, content, err := server.OpenStoredBackup(ctx, maintenanceConfig(inv.Context), arg)
	if err == nil {
		inv.infof("Restoring %s from backup storage.", name)
	}
	return content, err
}
