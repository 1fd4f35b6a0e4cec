package bench

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// A rawClient posts bodies to one path on one connection and checks only the
// response status. The net/http client uses as much CPU as a no-op server, so it
// could not saturate one.
type rawClient interface {
	roundTrip(body []byte) error
	close() error
}

// dialRaw returns a rawClient that posts to path.
func (n node) dialRaw(agentURL string, http2 bool, path string) (rawClient, error) {
	nc := n.connect(agentURL, http2)
	config := nc.transport.TLSClientConfig
	config.NextProtos = []string{"http/1.1"}
	if http2 {
		config.NextProtos = []string{"h2"}
	}
	address := strings.TrimPrefix(agentURL, "https://")
	conn, err := tls.Dial("tcp", address, config)
	if err != nil {
		return nil, err
	}
	c := bufferedConn{conn, bufio.NewReader(conn)}
	header := nc.client.Header
	if !http2 {
		buf := bytes.NewBufferString("POST " + path + " HTTP/1.1\r\nHost: " + address + "\r\n")
		header.Write(buf)
		return &http1Client{bufferedConn: c, header: buf.String()}, nil
	}
	literal, indexed := headerBlocks(address, path, header)
	if _, err := conn.Write(preface()); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &http2Client{bufferedConn: c, headers: literal, indexed: indexed, streamID: 1}, nil
}

type bufferedConn struct {
	conn   *tls.Conn
	reader *bufio.Reader
}

func (c bufferedConn) close() error { return c.conn.Close() }

// http1Client is a rawClient for HTTP/1.1.
type http1Client struct {
	bufferedConn
	header string
	buf    []byte
}

func (c *http1Client) roundTrip(body []byte) error {
	c.buf = fmt.Appendf(c.buf[:0], "%sContent-Length: %d\r\n\r\n%s", c.header, len(body), body)
	if _, err := c.conn.Write(c.buf); err != nil {
		return err
	}
	status, err := c.reader.ReadSlice('\n')
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(status, []byte("HTTP/1.1 20")) {
		return fmt.Errorf("unexpected status: %s", bytes.TrimSpace(status))
	}
	length := 0
	for {
		line, err := c.reader.ReadSlice('\n')
		if err != nil {
			return err
		}
		if len(line) <= 2 {
			break
		}
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return err
			}
		}
	}
	_, err = c.reader.Discard(length)
	return err
}

// HTTP/2 frame types and flags (RFC 9113, section 6).
const (
	frameData         = 0
	frameHeaders      = 1
	frameRSTStream    = 3
	frameSettings     = 4
	framePing         = 6
	frameGoAway       = 7
	frameWindowUpdate = 8

	flagEndStream  = 1
	flagEndHeaders = 4
	flagAck        = 1
)

// http2Client is a rawClient for HTTP/2.
type http2Client struct {
	bufferedConn
	headers  []byte // header block for the next request
	indexed  []byte // header block for every request after the first
	streamID uint32
	buf      []byte
}

func (c *http2Client) roundTrip(body []byte) error {
	// Content-Length is a literal with an indexed name (RFC 7541, section 6.2.2).
	block := appendString(append(slices.Clip(c.headers), 0x0f, 0x0d), strconv.Itoa(len(body)))
	c.buf = appendFrame(c.buf[:0], frameHeaders, flagEndHeaders, c.streamID, block)
	c.buf = appendFrame(c.buf, frameData, flagEndStream, c.streamID, body)
	if _, err := c.conn.Write(c.buf); err != nil {
		return err
	}
	for {
		kind, flags, payload, err := c.readFrame()
		if err != nil {
			return err
		}
		switch kind {
		case frameSettings, framePing:
			if flags&flagAck != 0 {
				continue
			}
			if kind == frameSettings {
				payload = nil
			}
			if _, err := c.conn.Write(appendFrame(nil, kind, flagAck, 0, payload)); err != nil {
				return err
			}
		case frameRSTStream, frameGoAway:
			return errors.New("server sent RST_STREAM or GOAWAY")
		case frameHeaders:
			if payload[0] == 0x21 { // sets the size of the HPACK dynamic table to 1
				payload = payload[1:]
			}
			if payload[0] != 0x88 && payload[0] != 0x89 { // 200 and 204 in the HPACK static table
				return errors.New("response status is not 200 or 204")
			}
		}
		if (kind == frameHeaders || kind == frameData) && flags&flagEndStream != 0 {
			c.streamID += 2
			c.headers = c.indexed
			return nil
		}
	}
}

func (c *http2Client) readFrame() (kind, flags byte, payload []byte, err error) {
	var header [9]byte
	if _, err := io.ReadFull(c.reader, header[:]); err != nil {
		return 0, 0, nil, err
	}
	payload = make([]byte, int(header[0])<<16|int(header[1])<<8|int(header[2]))
	_, err = io.ReadFull(c.reader, payload)
	return header[3], header[4], payload, err
}

func appendFrame(dst []byte, kind, flags byte, streamID uint32, payload []byte) []byte {
	n := len(payload)
	dst = append(dst, byte(n>>16), byte(n>>8), byte(n), kind, flags)
	return append(binary.BigEndian.AppendUint32(dst, streamID), payload...)
}

// preface returns the HTTP/2 connection preface, with a flow-control window
// large enough for all responses in a run.
func preface() []byte {
	buf := appendFrame([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), frameSettings, 0, 0, nil)
	return appendFrame(buf, frameWindowUpdate, 0, 0, binary.BigEndian.AppendUint32(nil, 1<<30))
}

// headerBlocks returns two HPACK encodings of the request headers. The literal
// block adds them to the dynamic table, and the indexed block refers to those
// entries (RFC 7541, section 6).
func headerBlocks(authority, path string, header http.Header) (literal, indexed []byte) {
	const post, https = 0x83, 0x87
	const literalPath, literalAuthority, literalNewName = 0x44, 0x41, 0x40
	literal, indexed = []byte{post, https}, []byte{post, https}
	literal = appendString(append(literal, literalPath), path)
	literal = appendString(append(literal, literalAuthority), authority)
	for name := range header {
		literal = appendString(appendString(append(literal, literalNewName), strings.ToLower(name)), header.Get(name))
	}
	const newestEntry = 0x80 | 62
	for i := len(header) + 1; i >= 0; i-- { // oldest entry first, so pseudo-headers come first
		indexed = append(indexed, byte(newestEntry+i))
	}
	return literal, indexed
}

// appendString appends an HPACK string literal. s must be at most 126 bytes.
func appendString(dst []byte, s string) []byte { return append(append(dst, byte(len(s))), s...) }
