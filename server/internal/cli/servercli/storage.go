package servercli

import (
	"fmt"

	"github.com/beckon-fleet/beckon/server/internal/transfer"
	urfave "github.com/urfave/cli/v2"
)

// StorageFlags returns the flags that locate bulk data and backups.
func StorageFlags() []urfave.Flag {
	return withEnvVars([]urfave.Flag{
		&urfave.StringFlag{
			Name: "storage",
			Usage: "`LOCATION` of uploaded files and images: a directory or " +
				"s3://BUCKET/PREFIX; several servers can share it",
			DefaultText: "the data directory",
		},
		&urfave.StringFlag{
			Name:        "backup-storage",
			Usage:       "`LOCATION` for database, volume and scheduled server backups: a directory or s3://BUCKET/PREFIX",
			DefaultText: "the backups/ directory under --storage",
		},
		&urfave.StringFlag{
			Name: "s3-endpoint",
			Usage: "`URL` of an S3-compatible service; credentials come from the AWS_* " +
				"environment variables or the AWS credentials file",
			DefaultText: "Amazon S3",
		},
		&urfave.StringFlag{Name: "s3-region", Usage: "`REGION` of the S3 bucket", DefaultText: "detected"},
	})
}

func transferFlags() []urfave.Flag {
	return []urfave.Flag{&urfave.StringFlag{
		Name:  "max-transfer-size",
		Value: fmt.Sprintf("%dGiB", transfer.DefaultMaxSize>>30),
		Usage: "Maximum `SIZE` of a database dump or backup that is uploaded to the server",
	}}
}
