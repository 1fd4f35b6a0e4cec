package server

import "github.com/beckon-fleet/beckon/server/internal/storage"

// openStorage validates the storage settings. It does no I/O, so an outage of backup
// storage cannot prevent the server from starting.
func (c Config) openStorage() (*storage.Storage, error) {
	return storage.New(storage.Config{
		DataDir: c.DataDir, Location: c.Storage, BackupLocation: c.BackupStorage,
		S3Endpoint: c.S3Endpoint, S3Region: c.S3Region,
	})
}
