package sqldump

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/beckon-fleet/beckon/api"
)

func gzipped(content string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, content)
	_ = w.Close()
	return b.String()
}

func tarred(name, content string) string {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	_ = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))})
	_, _ = io.WriteString(w, content)
	_ = w.Close()
	return b.String()
}

// archiveHeader returns the header of an archive of format version 1.minor.
func archiveHeader(minor, format byte, source, tool string) string {
	b := append([]byte("PGDMP"), 1, minor, 0, 4, 8, format)
	appendInt := func(n int) { b = binary.LittleEndian.AppendUint32(append(b, 0), uint32(n)) }
	if minor >= 15 {
		b = append(b, 1)
	} else {
		b = append(b, 1, 1, 0, 0, 0) // -1
	}
	for range 7 {
		appendInt(9)
	}
	for _, s := range []string{"shop", source, tool} {
		appendInt(len(s))
		b = append(b, s...)
	}
	return string(b)
}

func plainHeader(version string) string {
	return "--\n-- PostgreSQL database dump\n--\n\n\\restrict key\n\n-- Dumped from database version " + version + "\n"
}

func checkInvalid(t *testing.T, err error, want string) {
	t.Helper()
	if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want an invalid error containing %q", err, want)
	}
}

func TestOpenDetectsFormat(t *testing.T) {
	for _, tc := range []struct{ content, format, version string }{
		{plainHeader("15.4 (Debian 15.4-1)"), "plain", "15.4"},
		{plainHeader("9.6.24"), "plain", "9.6.24"},
		{"SELECT '\n-- MySQL dump';", "plain", ""},
		{archiveHeader(14, 1, "14.9", "15.4"), "custom", "14.9"},
		{archiveHeader(15, 1, "16beta1", "16.1"), "custom", "16"},
		{tarred("toc.dat", archiveHeader(14, 3, "15.4", "15.4")), "tar", "15.4"},
	} {
		for suffix, file := range map[string]string{"": tc.content, "+gzip": gzipped(tc.content)} {
			d, err := Open(iotest.OneByteReader(strings.NewReader(file)), Limits{MajorVersion: 16})
			if err != nil {
				t.Fatalf("%q: %v", file, err)
			}
			got, err := io.ReadAll(d)
			if err != nil || d.Err() != nil || string(got) != tc.content {
				t.Errorf("read %q, %v; want %q", got, err, tc.content)
			}
			want := api.ImportSummary{
				Format: tc.format + suffix, ReadBytes: int64(len(got)), SourceVersion: tc.version,
			}
			if d.Summary() != want {
				t.Errorf("summary = %+v, want %+v", d.Summary(), want)
			}
		}
	}
}

func TestOpenRejects(t *testing.T) {
	for _, tc := range []struct{ content, want string }{
		{"", "empty"},
		{"\xef\xbb\xbf \r\n", "empty"},
		{gzipped(""), "empty"},
		{"PK\x03\x04\x14\x00", "zip archive"},
		{"\x28\xb5\x2f\xfd\x04", "zstd"},
		{gzipped(gzipped("SELECT 1;")), "gzip twice"},
		{"\x1f\x8b\x08", "truncated"},
		{"\x1f\x8bnot really gzip", "corrupt"},
		{"\xff\xfe-\x00-\x00", "UTF-16"},
		{"\x00-\x00-\x00\n", "UTF-16"},
		{"\x7fELF\x02\x01\x01\x00", `binary data that starts with "\x7fELF`},
		{"\n<!DOCTYPE html><title>404</title>", "HTML"},
		{`{"error": "expired"}`, "JSON"},
		{"-- MySQL dump 10.13  Distrib 8.0.33\n", "MySQL"},
		{"/*M!999999\\- enable the sandbox mode */\n-- MariaDB dump", "MySQL"},
		{"--\r\n-- PostgreSQL database cluster dump\r\n", "pg_dumpall"},
		{tarred("dump.sql", "SELECT 1;"), "tar archive that pg_dump did not create"},
		{archiveHeader(14, 3, "15.4", "15.4"), "directory-format"},
		{"PGDMP\x09\x09\x09\x09\x09\x09", "unknown header"},
		{plainHeader("17.2"), "from PostgreSQL 17.2, but the database runs PostgreSQL 15"},
		{gzipped(archiveHeader(16, 1, "17.2", "17.2")), "from PostgreSQL 17.2, but the database runs PostgreSQL 15"},
		{archiveHeader(15, 1, "15.4", "16.1"), "from pg_dump 16.1, which PostgreSQL 15 cannot read"},
	} {
		t.Run(tc.want, func(t *testing.T) {
			_, err := Open(strings.NewReader(tc.content), Limits{MajorVersion: 15})
			checkInvalid(t, err, tc.want)
		})
	}
}

func TestOpenRejectsEveryTruncatedArchiveHeader(t *testing.T) {
	header := archiveHeader(16, 1, "17.2", "17.2")
	for n := 1; n < len(header); n++ {
		for _, file := range []string{header[:n], tarred("toc.dat", header)[:tarBlockBytes+n]} {
			_, err := Open(strings.NewReader(file), Limits{})
			checkInvalid(t, err, "truncated")
		}
	}
}

func TestReadErrors(t *testing.T) {
	content := strings.Repeat("SELECT 1;\n", 100_000)
	whole := gzipped(content)
	wrongChecksum := []byte(whole)
	wrongChecksum[len(whole)-8]++
	for _, tc := range []struct {
		file     string
		maxBytes int64
		want     string
	}{
		{whole, 200_000, "exceeds the limit of 200000 bytes"},
		{whole[:len(whole)/2], 0, "truncated"},
		{whole[:len(whole)-1], 0, "truncated"},
		{string(wrongChecksum), int64(len(content)), "corrupt"},
	} {
		d, err := Open(strings.NewReader(tc.file), Limits{MaxBytes: tc.maxBytes})
		if err != nil {
			t.Fatal(err)
		}
		n, err := io.Copy(io.Discard, d)
		checkInvalid(t, err, tc.want)
		checkInvalid(t, d.Err(), tc.want)
		if tc.maxBytes > 0 && n > tc.maxBytes {
			t.Errorf("read %d bytes with a limit of %d", n, tc.maxBytes)
		}
	}
}
