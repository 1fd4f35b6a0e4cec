package isolation

import (
	"errors"
	"io/fs"
	"os"
	"time"
)

const (
	// The self-check starts containers, so it runs rarely unless its inputs change.
	selfCheckInterval = 24 * time.Hour
	maxRetryInterval  = 10 * time.Minute
)

// result is the outcome of a self-check, which uses probe containers to verify that
// networks are isolated. For the zero value, a new self-check is always due.
type result struct {
	inputs   string // hash of the engine's boot ID and the firewall rules at the time
	err      error
	at       time.Time
	interval time.Duration // until the next self-check
}

func (r result) due(inputs string, now time.Time) bool {
	return inputs != r.inputs || now.Sub(r.at).Abs() >= r.interval
}

// next returns the result that follows r. Repeated failures back off.
func (r result) next(inputs string, err error, now time.Time) result {
	interval := selfCheckInterval
	switch {
	case err != nil && r.err != nil:
		interval = min(2*r.interval, maxRetryInterval)
	case err != nil:
		interval = checkInterval
	}
	return result{inputs: inputs, err: err, at: now, interval: interval}
}

// resultFile is the path of a file that holds the inputs of the last self-check,
// if it passed. It lets a restarted agent offer managed databases at once. A
// missing or damaged file only causes another self-check.
type resultFile string

func (f resultFile) load() result {
	inputs, readErr := os.ReadFile(string(f))
	info, statErr := os.Stat(string(f))
	if readErr != nil || statErr != nil {
		return result{}
	}
	return result{}.next(string(inputs), nil, info.ModTime())
}

func (f resultFile) save(inputs string) error { return os.WriteFile(string(f), []byte(inputs), 0o600) }

func (f resultFile) remove() error {
	if err := os.Remove(string(f)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
