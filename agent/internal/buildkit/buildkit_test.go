package buildkit

import (
	"strings"
	"testing"
	"time"

	control "github.com/moby/buildkit/api/services/control"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/beckon-fleet/beckon/api"
)

func TestProgressFormatsBuildOutput(t *testing.T) {
	at := func(second int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(second, 0)) }
	vertex := func(v *control.Vertex) *control.StatusResponse {
		return &control.StatusResponse{Vertexes: []*control.Vertex{v}}
	}
	output := func(stream int64, text string) *control.StatusResponse {
		return &control.StatusResponse{Logs: []*control.VertexLog{{Vertex: "b", Stream: stream, Msg: []byte(text)}}}
	}
	download := func(second int64, completed *timestamppb.Timestamp) *control.StatusResponse {
		return &control.StatusResponse{Statuses: []*control.VertexStatus{
			{Vertex: "a", ID: "layer", Current: second * 1e6, Timestamp: at(second), Completed: completed},
		}}
	}
	var out strings.Builder
	p := newProgress(&out)
	for _, update := range []*control.StatusResponse{
		vertex(&control.Vertex{Digest: "b", Name: "[2/2] RUN make"}), // not started
		vertex(&control.Vertex{Digest: "a", Name: "[1/2] FROM a", Started: at(1)}),
		download(1, nil), download(2, nil), download(6, nil), download(7, at(7)), download(7, at(7)),
		vertex(&control.Vertex{Digest: "a", Started: at(1), Completed: at(8)}),
		vertex(&control.Vertex{Digest: "b", Name: "[2/2] RUN make", Started: at(8)}),
		vertex(&control.Vertex{Digest: "c", Name: "[other 1/1] RUN sleep", Started: at(8)}),
		output(1, "pass"), output(2, "1%\r99%\r\n"), output(1, "word\nexec format error"),
		vertex(&control.Vertex{Digest: "c", Started: at(8), Completed: at(9), Error: "rpc: context canceled"}),
		vertex(&control.Vertex{Digest: "b", Started: at(8), Completed: at(9), Error: "process failed: exit code: 1"}),
	} {
		p.update(update)
	}
	err := p.finish()
	const want = `#1 [1/2] FROM a
#1 layer 6.0 MB
#1 layer 7.0 MB done
#1 DONE 7.0s
#2 [2/2] RUN make
#3 [other 1/1] RUN sleep
#2 99%
#2 password
#3 CANCELED
#2 exec format error
#2 ERROR: process failed: exit code: 1
Last output of the failed step, [2/2] RUN make:
99%
password
exec format error
`
	if out.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &out, want)
	}
	if err == nil || !strings.HasPrefix(err.Error(), "step [2/2] RUN make failed: exit code 1: to build for another") {
		t.Errorf("error = %v", err)
	}
}

func TestFrontendAttrsRejectsInvalidSettings(t *testing.T) {
	for want, settings := range map[string]api.BuildSettings{
		"BUILDKIT_CACHE_MOUNT_NS is reserved":   {Args: map[string]string{"BUILDKIT_CACHE_MOUNT_NS": "other"}},
		"BUILDKIT_SANDBOX_HOSTNAME is reserved": {Args: map[string]string{"BUILDKIT_SANDBOX_HOSTNAME": "other"}},
		"BUILDKIT_SYNTAX is reserved":           {Args: map[string]string{"BUILDKIT_SYNTAX": "evil"}},
		"attestations are not supported":        {Args: map[string]string{"BUILDKIT_ATTEST_SBOM": "true"}},
		"invalid extra_hosts entry":             {ExtraHosts: []string{"host:host-gateway"}},
	} {
		if _, err := (Request{Settings: settings}).frontendAttrs(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
