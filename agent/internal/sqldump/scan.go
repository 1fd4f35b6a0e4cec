package sqldump

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
)

const (
	// maxStatementBytes bounds memory use. It does not apply to COPY data.
	maxStatementBytes = 64 << 20
	maxOutlineBytes   = 1 << 10
)

type itemKind int

const (
	statement   itemKind = iota
	comment              // a line comment between statements
	metaCommand          // a psql command, from the backslash to the end of the line
)

// An item is one element of an SQL script.
type item struct {
	kind itemKind
	text string
	// Line on which the item starts, counting from 1.
	line int
	// A simplified form of the start of a statement: its tokens outside parentheses,
	// in lowercase and separated by spaces. Each string literal is replaced by one
	// single quote, each quoted identifier other than "public" by one double quote,
	// and each parenthesized list by an opening parenthesis. Other punctuation is
	// dropped, except for commas. Quoted text therefore cannot be mistaken for a
	// keyword.
	outline string
}

// scanner splits an SQL script into items by the lexical rules of psql.
type scanner struct {
	r *bufio.Reader
	// Whether a backslash escapes in ordinary strings, as it does when the setting
	// standard_conforming_strings is off.
	backslashEscapes bool
	// Line of the next byte.
	line int
	// Why no more bytes can be read.
	err error

	// State of the current item.
	text, outline  []byte
	parens, blocks int // nesting depth of parentheses, and of BEGIN ATOMIC and CASE blocks
}

func newScanner(r *bufio.Reader) *scanner { return &scanner{r: r, line: 1} }

// peek returns the next byte, or 0 if there is none.
func (s *scanner) peek() byte {
	if b, _ := s.r.Peek(1); len(b) == 1 && s.err == nil {
		return b[0]
	}
	return 0
}

// take appends the next byte to s.text and returns it. If there is none, it sets
// s.err and returns 0.
func (s *scanner) take() byte {
	if s.err != nil {
		return 0
	}
	c, err := s.r.ReadByte()
	switch {
	case err != nil:
		s.err = err
	case c == 0:
		s.err = invalid("the dump is corrupt: it contains a null byte; create or copy it again")
	case len(s.text) >= maxStatementBytes:
		s.err = invalid("the statement is longer than %d MiB; "+
			"check for an unclosed quote, or create the dump without --inserts", maxStatementBytes>>20)
	default:
		s.text = append(s.text, c)
		if c == '\n' {
			s.line++
		}
		return c
	}
	return 0
}

// next returns the next item, or [io.EOF]. If it returns an error, only the item's
// line field is valid.
func (s *scanner) next() (item, error) {
	s.outline, s.parens, s.blocks = s.outline[:0], 0, 0
	for {
		s.text = s.text[:0]
		it := item{line: s.line}
		c := s.take()
		switch {
		case s.err != nil:
			return it, s.err
		case isSpace(c), c == ';':
			continue
		case c == '/' && s.peek() == '*':
			if s.takeBlockComment(); s.err != nil {
				return it, unexpectedEOF(s.err, "it ends inside a comment")
			}
			continue
		case c == '-' && s.peek() == '-':
			it.kind = comment
			s.takeLine()
		case c == '\\':
			it.kind = metaCommand
			s.takeLine()
		default:
			if s.takeStatement(c); s.err != nil {
				return it, unexpectedEOF(s.err, "its last statement is incomplete or lacks a semicolon")
			}
		}
		it.text, it.outline = string(bytes.TrimRight(s.text, " \t")), string(s.outline)
		return it, nil
	}
}

func unexpectedEOF(err error, reason string) error {
	if errors.Is(err, io.EOF) {
		return truncated(reason)
	}
	return err
}

// takeStatement reads up to the semicolon that ends the statement. Its first byte,
// c, has been taken.
func (s *scanner) takeStatement(c byte) {
	for ; s.err == nil; c = s.take() {
		start := len(s.text) - 1
		switch {
		case c == ';' && s.parens == 0 && s.blocks == 0:
			return
		case c == '-' && s.peek() == '-':
			s.takeLine()
		case c == '/' && s.peek() == '*':
			s.takeBlockComment()
		case c == '\'':
			s.takeQuoted(c, s.backslashEscapes)
			s.addToken("'")
		case (c == 'E' || c == 'e') && s.peek() == '\'':
			s.takeQuoted(s.take(), true)
			s.addToken("'")
		case c == '"':
			if s.takeQuoted(c, false); string(s.text[start:]) == `"public"` {
				s.addToken("public")
			} else {
				s.addToken(`"`)
			}
		case c == '$':
			s.takeDollarQuoted()
		case c == '(':
			s.addToken("(")
			s.parens++
		case c == ')':
			s.parens = max(s.parens-1, 0)
		case c == ',':
			s.addToken(",")
		case c == '\\':
			s.takeLine()
			s.err = unsupportedMetaCommand(string(s.text[start:]))
		case isWordByte(c):
			s.takeWord()
		}
	}
}

// takeWord reads the rest of a keyword, identifier or number. It tracks BEGIN
// ATOMIC function bodies, in which semicolons do not end the statement.
func (s *scanner) takeWord() {
	start := len(s.text) - 1
	for c := s.peek(); isWordByte(c) || c == '$'; c = s.peek() {
		s.take()
	}
	if s.parens > 0 {
		return
	}
	word := strings.ToLower(string(s.text[start:]))
	followsBegin := bytes.HasPrefix(s.outline, []byte("create ")) && bytes.HasSuffix(s.outline, []byte(" begin"))
	switch {
	case word == "atomic" && followsBegin, word == "case" && s.blocks > 0:
		s.blocks++
	case word == "end" && s.blocks > 0:
		s.blocks--
	}
	s.addToken(word)
}

func (s *scanner) addToken(token string) {
	if s.parens > 0 || len(s.outline) > maxOutlineBytes {
		return
	}
	if len(s.outline) > 0 {
		s.outline = append(s.outline, ' ')
	}
	s.outline = append(s.outline, token...)
}

// takeLine reads up to, but not including, the end of the line.
func (s *scanner) takeLine() {
	for c := s.peek(); c != 0 && c != '\n' && c != '\r'; c = s.peek() {
		s.take()
	}
}

// takeBlockComment reads a possibly nested comment whose slash has been taken.
func (s *scanner) takeBlockComment() {
	s.take()
	for depth := 1; depth > 0 && s.err == nil; {
		switch c := s.take(); {
		case c == '/' && s.peek() == '*':
			s.take()
			depth++
		case c == '*' && s.peek() == '/':
			s.take()
			depth--
		}
	}
}

// takeQuoted reads a string or identifier whose opening quote has been taken.
func (s *scanner) takeQuoted(quote byte, backslashEscapes bool) {
	for s.err == nil {
		switch c := s.take(); {
		case c == '\\' && backslashEscapes, c == quote && s.peek() == quote:
			s.take()
		case c == quote:
			return
		}
	}
}

// takeDollarQuoted reads a string such as $tag$text$tag$, or a parameter such as
// $1, whose first byte has been taken.
func (s *scanner) takeDollarQuoted() {
	start := len(s.text) - 1
	if c := s.peek(); c >= '0' && c <= '9' {
		return
	}
	for isWordByte(s.peek()) {
		s.take()
	}
	if s.peek() != '$' {
		return
	}
	s.take()
	body := len(s.text)
	for s.err == nil {
		if s.take() == '$' && bytes.HasSuffix(s.text[body:], s.text[start:body]) {
			break
		}
	}
	s.addToken("'")
}

func isSpace(c byte) bool { return c == ' ' || c >= '\t' && c <= '\r' }

func isWordByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c >= 0x80
}

// copyData returns a reader for the rows that follow a COPY FROM stdin statement. Call
// it right after [scanner.next] returns such a statement, and read all of the rows
// before calling [scanner.next] again.
func (s *scanner) copyData() (*copyReader, error) {
	s.text = s.text[:0]
	s.takeLine()
	if rest := bytes.TrimSpace(s.text); len(rest) > 0 && !bytes.HasPrefix(rest, []byte("--")) {
		return nil, invalid("COPY FROM stdin must be the last statement on its line")
	}
	if s.take() == '\r' && s.peek() == '\n' {
		s.take()
	}
	return &copyReader{s: s, atLineStart: true}, unexpectedEOF(s.err, endsInCopy)
}

const endsInCopy = `it ends inside COPY data, without the terminator \.`

// copyReader reads COPY data up to the line that consists of \. alone.
type copyReader struct {
	s           *scanner
	atLineStart bool
	// Unread part of a line. It points into the scanner's buffer.
	pending []byte
	// io.EOF after the terminator.
	err error
}

// Read fills p if it can, because each call becomes one protocol message.
func (c *copyReader) Read(p []byte) (n int, err error) {
	for n < len(p) && c.err == nil {
		if len(c.pending) == 0 {
			c.pending, c.err = c.readFragment()
		}
		copied := copy(p[n:], c.pending)
		c.pending = c.pending[copied:]
		n += copied
	}
	return n, c.err
}

// readFragment returns a line, or a part of one that does not fit in the buffer.
func (c *copyReader) readFragment() ([]byte, error) {
	line, err := c.s.r.ReadSlice('\n')
	terminator := c.atLineStart && string(bytes.TrimRight(line, "\r\n")) == `\.`
	if c.atLineStart = err == nil; c.atLineStart {
		c.s.line++
	}
	switch {
	case terminator:
		return nil, io.EOF
	case err == nil, errors.Is(err, bufio.ErrBufferFull):
		return line, nil
	}
	return nil, unexpectedEOF(err, endsInCopy)
}
