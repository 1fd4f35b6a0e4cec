package isolation

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// ProbeCommand is the subcommand of the agent's binary that runs in probe
// containers. It must call [Listen] if it has no arguments. Otherwise its
// arguments are a timeout and an address, and it must print the result of [Dial].
const ProbeCommand = "isolation-probe"

// probeBinary is the path of the agent's binary in the probe image.
const probeBinary = "/beckon-agent"

// Listen accepts connections on PostgreSQL's port. It returns after
// selfCheckTimeout, so that a probe container exits even if the agent does not
// remove it.
func Listen(ctx context.Context) error {
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", api.PostgresPort))
	if err != nil {
		return err
	}
	// The kernel completes the few handshakes without a call to Accept.
	ctx, cancel := context.WithTimeout(ctx, selfCheckTimeout)
	defer cancel()
	<-ctx.Done()
	return listener.Close()
}

// Dial reports whether a TCP address accepts a connection within the timeout. It
// retries, because the listener may still be starting.
func Dial(ctx context.Context, timeout time.Duration, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
			_ = conn.Close()
			return true
		}
	}
	return false
}

// writeProbeImage writes a tar archive of the running binary and its libraries.
func writeProbeImage(ctx context.Context, w io.Writer) error {
	self := fmt.Sprintf("/proc/%d/exe", os.Getpid()) // valid even after an upgrade replaces the file
	archive := tar.NewWriter(w)
	if err := addFile(archive, probeBinary, self); err != nil {
		return err
	}
	// Releases are linked statically, in which case ldd fails.
	out, _ := exec.CommandContext(ctx, "ldd", self).Output()
	for field := range strings.FieldsSeq(string(out)) {
		if strings.HasPrefix(field, "/") {
			if err := addFile(archive, field, field); err != nil {
				return err
			}
		}
	}
	return archive.Close()
}

func addFile(archive *tar.Writer, name, source string) error {
	f, err := os.Open(source)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	header := &tar.Header{Name: strings.TrimPrefix(name, "/"), Mode: 0o755, Size: info.Size()}
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err = io.Copy(archive, f)
	return err
}
