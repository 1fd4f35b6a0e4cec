package sqldump

import (
	"bytes"
	"cmp"
	"regexp"
	"strconv"
	"strings"
)

// header is the metadata parsed from the first bytes of a dump.
type header struct {
	format        Format
	sourceVersion string
	// Version of pg_dump. Set only for archives.
	toolVersion string
	// Oldest major version of pg_restore that reads the archive.
	minRestoreVersion int
}

const (
	archiveMagic   = "PGDMP"
	tarBlockBytes  = 512
	tarMagicOffset = 257

	remedyUsePGDump  = "use pg_dump's plain, custom or tar format, optionally compressed with gzip"
	remedyDecompress = "extract it first, or compress the dump once with gzip"
)

// unsupportedMagic lists binary formats that users may mistake for dumps.
var unsupportedMagic = []struct{ prefix, name, remedy string }{
	{"PK\x03\x04", "a zip archive", remedyDecompress},
	{"7z\xbc\xaf", "a 7-Zip archive", remedyDecompress},
	{"BZh", "compressed with bzip2", remedyDecompress},
	{"\xfd7zXZ", "compressed with xz", remedyDecompress},
	{"\x28\xb5\x2f\xfd", "compressed with zstd", remedyDecompress},
	{"\x04\x22\x4d\x18", "compressed with lz4", remedyDecompress},
	{gzipMagic, "compressed with gzip twice", remedyDecompress},
	{"age-encryption.org/", "encrypted with age", "decrypt it first"},
	{"SQLite format 3", "an SQLite database", remedyUsePGDump},
}

// unsupportedText lists text formats that users may mistake for dumps.
var unsupportedText = []struct {
	pattern      *regexp.Regexp
	name, remedy string
}{
	{
		regexp.MustCompile(`^\s*<`), "an HTML or XML document",
		"check that the download did not return an error page",
	},
	{regexp.MustCompile(`^\s*[{\[]`), "a JSON document", "check that the download did not return an error"},
	{
		regexp.MustCompile(`^(\s|--.*\n)*(-- (MySQL|MariaDB) dump|-- phpMyAdmin|/\*M?!\d{5})`),
		"a MySQL dump", "convert the database to PostgreSQL first, for example with pgloader",
	},
	{
		regexp.MustCompile(`^(\s|--.*\n)*-- PostgreSQL database cluster dump`),
		"a dump of a whole cluster from pg_dumpall", "dump one database with pg_dump",
	},
}

var (
	plainVersionPattern = regexp.MustCompile(`(?m)^-- Dumped from database version (.*)`)
	versionPattern      = regexp.MustCompile(`^\d{1,3}(\.\d{1,3}){0,2}`)
)

// detect identifies a dump from up to headerBytes at its start.
func detect(head []byte) (header, error) {
	text := string(head)
	switch {
	case len(head) < headerBytes && strings.TrimSpace(text) == "":
		return header{}, invalid("the dump is empty; check that pg_dump succeeded")
	case strings.HasPrefix(text, archiveMagic), strings.HasPrefix(archiveMagic, text):
		return parseArchiveHeader(head, Custom)
	case strings.HasPrefix(text, "toc.dat\x00"):
		return parseArchiveHeader(head[min(tarBlockBytes, len(head)):], Tar)
	case strings.HasPrefix(text[min(tarMagicOffset, len(text)):], "ustar") && strings.Contains(text, "\x00"):
		return header{}, unsupported("a tar archive that pg_dump did not create", remedyUsePGDump)
	case isUTF16(head):
		return header{}, unsupported("UTF-16 text",
			"convert it to UTF-8, or use pg_dump --file instead of PowerShell's > operator")
	}
	for _, f := range unsupportedMagic {
		if strings.HasPrefix(text, f.prefix) {
			return header{}, unsupported(f.name, f.remedy)
		}
	}
	if strings.Contains(text, "\x00") {
		start := strconv.QuoteToASCII(text[:min(8, len(text))])
		return header{}, unsupported("binary data that starts with "+start, remedyUsePGDump)
	}
	for _, f := range unsupportedText {
		if f.pattern.Match(head) {
			return header{}, unsupported(f.name, f.remedy)
		}
	}
	h := header{format: Plain}
	if m := plainVersionPattern.FindStringSubmatch(text); m != nil {
		h.sourceVersion = versionPattern.FindString(m[1])
	}
	return h, nil
}

func unsupported(name, remedy string) error {
	return invalid("unsupported dump: the file is %s; %s", name, remedy)
}

// isUTF16 recognizes a byte order mark, or two ASCII characters without one.
func isUTF16(b []byte) bool {
	if bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff")) {
		return true
	}
	return len(b) >= 4 && (b[0] == 0) != (b[1] == 0) && (b[0] == 0) == (b[2] == 0) && (b[1] == 0) == (b[3] == 0)
}

// parseArchiveHeader follows ReadHead in PostgreSQL's pg_backup_archiver.c.
func parseArchiveHeader(data []byte, format Format) (header, error) {
	r := archiveReader{data: data}
	magic := string(r.next(len(archiveMagic)))
	fixed := r.next(6) // major, minor, revision, size of int, size of offset, format
	if r.short {
		return header{}, truncated("its header is incomplete")
	}
	major, minor := fixed[0], fixed[1]
	r.intBytes = int(fixed[3])
	if magic != archiveMagic || major != 1 || minor < 10 || r.intBytes < 1 || r.intBytes > 8 {
		return header{}, unsupported("a pg_dump archive with a corrupt or unknown header", remedyUsePGDump)
	}
	const customFormatCode = 1
	if format == Custom && fixed[5] != customFormatCode {
		return header{}, unsupported("only the table of contents of a directory-format dump", remedyUsePGDump)
	}
	h := header{format: format}
	if minor >= 15 {
		h.minRestoreVersion = min(int(minor)+1, 17) // 16 introduced format 1.15, and 17 format 1.16
		r.next(1)                                   // compression algorithm
	} else {
		r.readInt() // compression level
	}
	for range 7 {
		r.readInt() // creation time
	}
	r.readString() // database name
	h.sourceVersion = versionPattern.FindString(r.readString())
	h.toolVersion = versionPattern.FindString(r.readString())
	if r.short {
		return header{}, truncated("its header is incomplete")
	}
	return h, nil
}

// archiveReader decodes the primitive types of a pg_dump archive.
type archiveReader struct {
	data     []byte
	intBytes int
	// Whether a read went past the end of data.
	short bool
}

func (r *archiveReader) next(n int) []byte {
	if n > len(r.data) {
		r.short, n = true, len(r.data)
	}
	b := r.data[:n]
	r.data = r.data[n:]
	return b
}

// readInt reads a sign byte and a little-endian magnitude.
func (r *archiveReader) readInt() (n int) {
	sign := r.next(1)
	for i, b := range r.next(r.intBytes) {
		n |= int(b) << (8 * i)
	}
	if len(sign) == 1 && sign[0] != 0 {
		return -n
	}
	return n
}

// readString reads a length, which is negative for null, and that many bytes.
func (r *archiveReader) readString() string { return string(r.next(max(r.readInt(), 0))) }

// checkVersion returns an error if a server of the given major version, or its
// pg_restore, is too old for the dump.
func (h header) checkVersion(target int) error {
	major, _, _ := strings.Cut(h.sourceVersion, ".")
	if source, _ := strconv.Atoi(major); source > target {
		return invalid("the dump is from PostgreSQL %s, but the database runs PostgreSQL %d; "+
			"load it into a database of version %d or later", h.sourceVersion, target, source)
	}
	if h.minRestoreVersion > target {
		return invalid("the archive is from pg_dump %s, which PostgreSQL %d cannot read; "+
			"create it with pg_dump %[2]d or with --format=plain",
			cmp.Or(h.toolVersion, strconv.Itoa(h.minRestoreVersion)), target)
	}
	return nil
}
