// Package sqldump identifies and loads untrusted PostgreSQL dumps.
//
// Dumps are streamed, so memory use does not depend on their size. Plain SQL is
// sent straight to the server. It never passes through psql, whose meta-commands
// can run programs and read files.
package sqldump

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/beckon-fleet/beckon/api"
)

// Format is a value of pg_dump's --format flag.
type Format string

// Supported formats.
const (
	Plain  Format = "plain"
	Custom Format = "custom"
	Tar    Format = "tar"
)

// Limits restricts which dumps are accepted. A zero field means no limit.
type Limits struct {
	// Maximum size after decompression.
	MaxBytes int64
	// Major version of the server that will load the dump, such as 17.
	MajorVersion int
}

// Dump reads the decompressed content of a dump, including its header. It is not
// safe for concurrent use.
type Dump struct {
	Format Format
	// Whether the dump is wrapped in gzip.
	Compressed bool
	// Version of the server that was dumped, such as 15.4. Empty if unknown.
	SourceVersion string

	source  *source
	content *bufio.Reader
}

const (
	headerBytes = 8 << 10
	bufferBytes = 64 << 10
	gzipMagic   = "\x1f\x8b"
	utf8BOM     = "\xef\xbb\xbf"
)

// Open identifies a dump by its first bytes. It returns an [api.Invalid] error if
// the format is not supported or the dump is too new for the server.
func Open(r io.Reader, limits Limits) (*Dump, error) {
	raw := bufio.NewReaderSize(r, bufferBytes)
	magic, err := raw.Peek(len(gzipMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, readError(err)
	}
	d := &Dump{Compressed: string(magic) == gzipMagic, source: &source{r: raw, max: limits.MaxBytes}}
	if d.Compressed {
		if d.source.r, err = gzip.NewReader(raw); err != nil {
			return nil, readError(err)
		}
	}
	d.content = bufio.NewReaderSize(d.source, bufferBytes)
	head, err := d.content.Peek(headerBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if rest, ok := bytes.CutPrefix(head, []byte(utf8BOM)); ok {
		head = rest
		_, _ = d.content.Discard(len(utf8BOM)) // already buffered
	}
	h, err := detect(head)
	if err == nil && limits.MajorVersion > 0 {
		err = h.checkVersion(limits.MajorVersion)
	}
	if err != nil {
		return nil, err
	}
	d.Format, d.SourceVersion = h.format, h.sourceVersion
	return d, nil
}

// Read implements [io.Reader]. It returns [io.EOF] only if the gzip checksum, if
// any, is correct.
func (d *Dump) Read(p []byte) (int, error) { return d.content.Read(p) }

// Err returns the error that ended reading, or nil if there is none or it was
// [io.EOF]. It explains why a program that was reading the dump saw it end early.
func (d *Dump) Err() error {
	if errors.Is(d.source.err, io.EOF) {
		return nil
	}
	return d.source.err
}

// Summary describes the dump and how much of it has been read.
func (d *Dump) Summary() api.ImportSummary {
	s := api.ImportSummary{Format: string(d.Format), ReadBytes: d.source.n, SourceVersion: d.SourceVersion}
	if d.Compressed {
		s.Format += "+gzip"
	}
	return s
}

// source counts and limits the decompressed bytes. After an error, every Read
// returns that error.
type source struct {
	r      io.Reader
	n, max int64
	err    error
}

func (s *source) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.r.Read(p)
	s.n += int64(n)
	switch {
	case s.max > 0 && s.n > s.max:
		n, s.err = 0, invalid("the dump exceeds the limit of %d bytes, uncompressed; "+
			"raise the storage limit of the database", s.max)
	case err == io.EOF:
		s.err = err
	case err != nil:
		s.err = readError(err)
	}
	return n, s.err
}

func readError(err error) error {
	_, corrupt := errors.AsType[flate.CorruptInputError](err)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return truncated("the file ends unexpectedly")
	case corrupt, errors.Is(err, gzip.ErrChecksum), errors.Is(err, gzip.ErrHeader):
		return invalid("the dump is corrupt (%v); create or copy it again", err)
	}
	return fmt.Errorf("read the dump: %w", err)
}

func invalid(format string, args ...any) *api.Error { return api.Errorf(api.Invalid, format, args...) }

func truncated(reason string) error {
	return invalid("the dump is truncated: %s; create or copy it again", reason)
}
