package buildkit

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	control "github.com/moby/buildkit/api/services/control"
)

const (
	tailLines        = 20       // output lines repeated after a failure
	maxLineBytes     = 64 << 10 // the rest of a longer line is discarded
	transferInterval = 5 * time.Second
)

var (
	runStep  = regexp.MustCompile(`^\[[^\]]*\] (?i:(ONBUILD )?RUN) `)
	exitCode = regexp.MustCompile(`exit code: (\d+)$`)
)

// progress renders status updates much like docker build --progress=plain. Each
// line starts with the number of its step, because steps run in parallel.
type progress struct {
	out         io.Writer
	steps       []*step
	byDigest    map[string]*step
	failed      *step // the first step that failed
	ranCommands bool
}

// step is the state of one BuildKit vertex.
type step struct {
	number    int
	name      string
	ended     bool
	err       string
	partial   map[int64][]byte     // unfinished output line, by stream
	tail      []string             // last lines of output
	transfers map[string]time.Time // time of the last report, by ID; zero once complete
}

func newProgress(out io.Writer) *progress { return &progress{out: out, byDigest: map[string]*step{}} }

func (p *progress) printf(s *step, format string, args ...any) {
	fmt.Fprintf(p.out, "#%d %s\n", s.number, fmt.Sprintf(format, args...))
}

func (p *progress) update(u *control.StatusResponse) {
	for _, v := range u.Vertexes {
		if v.Started != nil && p.byDigest[v.Digest] == nil {
			s := &step{
				number: len(p.steps) + 1, name: v.Name,
				partial: map[int64][]byte{}, transfers: map[string]time.Time{},
			}
			p.steps, p.byDigest[v.Digest] = append(p.steps, s), s
			p.printf(s, "%s", s.name)
		}
	}
	for _, transfer := range u.Statuses {
		if s := p.byDigest[transfer.Vertex]; s != nil {
			p.transfer(s, transfer)
		}
	}
	for _, log := range u.Logs {
		if s := p.byDigest[log.Vertex]; s != nil {
			p.output(s, log.Stream, log.Msg)
		}
	}
	for _, warning := range u.Warnings {
		if s := p.byDigest[warning.Vertex]; s != nil {
			p.printf(s, "WARNING: %s", warning.Short)
		}
	}
	for _, v := range u.Vertexes {
		if s := p.byDigest[v.Digest]; s != nil && v.Completed != nil {
			p.end(s, v)
		}
	}
}

// transfer reports a download, extraction or export when it completes, and
// periodically until then.
func (p *progress) transfer(s *step, t *control.VertexStatus) {
	now, size := t.Timestamp.AsTime(), ""
	if t.Current > 0 {
		size = " " + humanize.Bytes(uint64(t.Current))
	}
	switch last, seen := s.transfers[t.ID]; {
	case seen && last.IsZero():
	case t.Completed != nil:
		s.transfers[t.ID] = time.Time{}
		p.printf(s, "%s%s done", t.ID, size)
	case !seen:
		s.transfers[t.ID] = now
	case now.Sub(last) >= transferInterval:
		s.transfers[t.ID] = now
		p.printf(s, "%s%s", t.ID, size)
	}
}

// output prints whole lines only. A secret that is split across updates could
// not be masked otherwise.
func (p *progress) output(s *step, stream int64, data []byte) {
	for chunk := range bytes.Lines(data) {
		line := s.partial[stream]
		s.partial[stream] = append(line, chunk[:min(len(chunk), maxLineBytes-len(line))]...)
		if bytes.HasSuffix(chunk, []byte("\n")) {
			p.flush(s, stream)
		}
	}
}

func (p *progress) flush(s *step, stream int64) {
	line := strings.TrimRight(string(s.partial[stream]), "\r\n")
	line = line[strings.LastIndexByte(line, '\r')+1:] // the final state of a progress bar
	delete(s.partial, stream)
	s.tail = append(s.tail[max(0, len(s.tail)-tailLines+1):], line)
	p.printf(s, "%s", line)
}

// end reports the outcome of a step. A step can complete more than once, for
// example when its layers are downloaded only after another step needs them.
func (p *progress) end(s *step, v *control.Vertex) {
	if s.err != "" || s.ended && v.Error == "" {
		return
	}
	for stream := range s.partial {
		p.flush(s, stream)
	}
	s.ended, s.err = true, v.Error
	switch {
	case strings.HasSuffix(v.Error, "context canceled"):
		p.printf(s, "CANCELED")
	case v.Error != "":
		p.printf(s, "ERROR: %s", v.Error)
		if p.failed == nil {
			p.failed = s
		}
	case v.Cached:
		p.printf(s, "CACHED")
	default:
		p.ranCommands = p.ranCommands || runStep.MatchString(s.name)
		p.printf(s, "DONE %.1fs", v.Completed.AsTime().Sub(v.Started.AsTime()).Seconds())
	}
}

// failedToDownload reports whether the failed step was fetching the frontend with
// the given name. The name of that step does not start with a bracket, unlike those of
// the steps that a frontend creates.
func (p *progress) failedToDownload(frontend string) bool {
	return p.failed != nil && !strings.HasPrefix(p.failed.name, "[") && strings.Contains(p.failed.name, frontend)
}

// finish prints unfinished lines. If a step failed, it repeats the end of that
// step's output and returns an error that names it.
func (p *progress) finish() error {
	for _, s := range p.steps {
		for stream := range s.partial {
			p.flush(s, stream)
		}
	}
	s := p.failed
	if s == nil {
		return nil
	}
	output := strings.Join(s.tail, "\n")
	if output != "" {
		fmt.Fprintf(p.out, "Last output of the failed step, %s:\n%s\n", s.name, output)
	}
	reason := s.err
	if match := exitCode.FindStringSubmatch(s.err); match != nil {
		reason = "exit code " + match[1] // the rest repeats the command
	}
	if strings.Contains(output, "exec format error") {
		reason += ": to build for another architecture, install QEMU (binfmt_misc) on the builder"
	}
	return fmt.Errorf("step %s failed: %s", s.name, reason)
}
