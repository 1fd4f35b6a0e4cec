// Package bytesize parses and formats byte counts in binary units, so that the CLI
// and the console accept and show the same sizes.
package bytesize

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/docker/go-units"
)

// Parse parses a positive byte count with an optional unit, such as "256m", "256Mi"
// or "1.5 GiB". As in Docker, all units are powers of 1024.
func Parse(text string) (int64, error) {
	n, err := units.RAMInBytes(strings.TrimSuffix(strings.TrimSpace(text), "i"))
	if err != nil {
		return 0, err
	}
	if n <= 0 || n == math.MaxInt64 { // the result of an overflow depends on the CPU
		return 0, strconv.ErrRange
	}
	return n, nil
}

// Format returns a size with at most one decimal place, such as "512 B" or "1.5 GiB".
// It treats a negative count as 0.
func Format(bytes int64) string {
	if bytes < 1024 {
		return fmt.Sprintf("%d B", max(bytes, 0))
	}
	const prefixes = "KMGTPE"
	value, i := float64(bytes)/1024, 0
	for ; value >= 1023.95 && i < len(prefixes)-1; i++ {
		value /= 1024
	}
	return fmt.Sprintf("%s %ciB", strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0"), prefixes[i])
}
