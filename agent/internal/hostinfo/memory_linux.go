package hostinfo

import "errors"

func memoryBytes() (int64, error) {
	total, _ := memory("")
	if total <= 0 {
		return 0, errors.New("/proc/meminfo has no MemTotal")
	}
	return total, nil
}
