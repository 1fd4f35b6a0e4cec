package sqldump

import (
	"regexp"
	"slices"
	"strings"
)

// These patterns match item.outline, which holds the first tokens of a statement in
// lowercase, without string literals or parenthesized lists.
var (
	// skipPattern matches statements about roles, privileges and the source cluster.
	// They would fail for an unprivileged role, or reach beyond the database.
	skipPattern = regexp.MustCompile(`^(` + strings.Join([]string{
		`grant`, `revoke`, `alter default privileges`, `reassign owned`, `security label`,
		`(set|reset) (session |local )?(role|session authorization|session_authorization)`,
		`(create|alter|drop) (database|role|user|group|tablespace)`,
		`comment on (extension|database|role|tablespace|schema public)`,
		// pg_dump 17 sets transaction_timeout even for servers that do not support it.
		`set (default_tablespace|transaction_timeout)`,
	}, "|") + `)( |$)`)
	userMappingPattern = regexp.MustCompile(`^\w+ user mapping (for|if) `)
	ownerPattern       = regexp.MustCompile(`^alter [^,]* owner to \S+$`)
	// cleanPattern matches what pg_dump --clean writes to remove existing objects.
	// That includes CREATE OR REPLACE VIEW, with which pg_dump replaces a view with an
	// empty one to break a dependency cycle.
	cleanPattern  = regexp.MustCompile(`^(drop |alter .* drop |create or replace view |select pg_catalog lo_unlink )`)
	copyInPattern = regexp.MustCompile(`^copy .* from std(in|out)( |$)`) // PostgreSQL treats both as stdin
)

// strictSettings are the statements in pg_dump's preamble that can make a valid
// dump fail to load. An empty search path breaks functions that use unqualified
// names and are called by an index, constraint or materialized view. Turning off
// row security is an error for a materialized view of a table that forces it.
var strictSettings = []string{
	"SELECT pg_catalog.set_config('search_path', '', false);",
	"SET row_security = off;",
}

// Comments that pg_dump writes.
const (
	headerComment  = "-- PostgreSQL database dump"
	trailerComment = "-- PostgreSQL database dump complete"
)

// script decides which items (statements, comments and psql meta-commands) of an SQL
// dump to run. It does no I/O.
type script struct {
	// Between pg_dump's header and trailer.
	inDump bool
	// Between pg_dump's header and the first object that it creates.
	inPreamble bool
	// Whether there was a CREATE DATABASE statement, as from pg_dump --create.
	createsDatabase bool
	// The first \connect command.
	connect string

	statements, skipped int
}

// filter returns the SQL to run for an item, which is empty if there is none.
func (s *script) filter(it item) (string, error) {
	switch it.kind {
	case comment:
		return "", s.noteComment(it.text)
	case metaCommand:
		return "", s.checkMetaCommand(it.text)
	}
	s.statements++
	o := it.outline
	switch {
	case strings.HasPrefix(o, "insert "):
		return it.text, nil
	case s.inPreamble && slices.Contains(strictSettings, it.text):
		return "", nil
	case o == "create schema public":
		return "CREATE SCHEMA IF NOT EXISTS public", nil
	case strings.HasPrefix(o, "create database "):
		if s.createsDatabase {
			return "", invalid("the dump contains more than one database; dump one database with pg_dump")
		}
		s.createsDatabase = true
	case skipPattern.MatchString(o) && !userMappingPattern.MatchString(o):
	case ownerPattern.MatchString(o) && !strings.Contains(o, " rename "):
	case s.inPreamble && cleanPattern.MatchString(o):
	default:
		s.inPreamble = s.inPreamble && !strings.HasPrefix(o, "create ")
		return it.text, nil
	}
	s.skipped++
	return "", nil
}

func (s *script) noteComment(text string) error {
	switch {
	case text == headerComment:
		if s.inDump {
			return truncated("another dump begins before it is complete")
		}
		// Only the first of several concatenated dumps finds an empty database.
		s.inDump, s.inPreamble = true, s.statements == 0
	case text == trailerComment:
		s.inDump, s.inPreamble = false, false
	case strings.HasPrefix(text, "-- Name: "):
		s.inPreamble = false
	}
	return nil
}

// checkMetaCommand accepts the commands that pg_dump writes. None of them is run.
func (s *script) checkMetaCommand(text string) error {
	switch name := strings.Fields(text)[0]; {
	case name == `\restrict`, name == `\unrestrict`:
		return nil
	case s.createsDatabase && text == `\encoding SQL_ASCII`: // precedes \connect for unusual names
		return nil
	case s.createsDatabase && (name == `\connect` || name == `\c`) && (s.connect == "" || s.connect == text):
		s.connect = text
		s.skipped++
		return nil
	}
	return unsupportedMetaCommand(text)
}

// unsupportedMetaCommand returns the error for a rejected meta-command. The error omits
// the command's arguments, which may contain a password.
func unsupportedMetaCommand(text string) error {
	return invalid("the psql meta-command %.20s is not supported; remove it from the dump",
		strings.Fields(text)[0])
}

// checkComplete returns an error if the script should not end here.
func (s *script) checkComplete() error {
	switch {
	case s.inDump:
		return truncated(`it lacks pg_dump's final comment "` + trailerComment + `"`)
	case s.statements == 0:
		return invalid("the dump contains no SQL statements; check that pg_dump succeeded")
	}
	return nil
}
