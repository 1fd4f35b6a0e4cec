package compose

import (
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

// extensionKey holds Beckon's settings. Its fields are listed in keyTable, so
// unknown ones are refused before they reach the types below.
const extensionKey = "x-beckon"

type projectExtension struct {
	Placement struct {
		Node   string        `yaml:"node"`
		Labels types.Mapping `yaml:"labels"`
	} `yaml:"placement"`
	Files map[string]upload `yaml:"files"`
}

type serviceExtension struct {
	Secrets      []string       `yaml:"secrets"`
	Readiness    *api.Readiness `yaml:"readiness"`
	Job          bool           `yaml:"job"`
	MinReady     types.Duration `yaml:"min_ready"`
	ReadyTimeout types.Duration `yaml:"ready_timeout"`
	Archive      upload         `yaml:"archive"`
}

type inlineFileExtension struct {
	KeepExisting bool `yaml:"keep_existing"`
}

// upload refers to a file that the server already has.
type upload struct {
	FileID     string `yaml:"file_id"`
	SHA256     string `yaml:"sha256"`
	SizeBytes  int64  `yaml:"size_bytes"`
	SingleFile bool   `yaml:"single_file"`
}

func (u upload) archive() *api.Archive {
	if u == (upload{}) {
		return nil
	}
	return &api.Archive{FileID: u.FileID, SHA256: u.SHA256, SizeBytes: u.SizeBytes}
}
