package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing/format/pktline"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"golang.org/x/crypto/ssh"
)

var (
	errNoSSHKey       = errors.New("no SSH key")
	errUnknownHostKey = errors.New("unknown host key")
)

// remoteError is the message with which an SSH host, whose key has been verified,
// refused a request.
type remoteError string

func (e remoteError) Error() string { return string(e) }

// sshSession runs git-upload-pack over SSH. The library's own SSH transport is
// unsuitable: it reads ~/.ssh/config and accepts neither a dialer nor a context.
type sshSession struct {
	client   *ssh.Client
	stop     func() bool // stops watching the context
	stdin    io.WriteCloser
	stdout   io.Reader
	stderr   io.Reader
	maxBytes int64
}

func openSSH(ctx context.Context, l location, c credential, maxBytes int64) (session, error) {
	if c.secret == "" {
		return nil, errNoSSHKey
	}
	signer, err := ssh.ParsePrivateKey([]byte(c.secret))
	if err != nil {
		return nil, fmt.Errorf("parse stored SSH key: %w", err)
	}
	config := &ssh.ClientConfig{
		User: cmp.Or(l.user, c.Username), Auth: []ssh.AuthMethod{ssh.PublicKeys(signer)},
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			if !slices.Contains(c.HostKeyFingerprints, ssh.FingerprintSHA256(key)) {
				return errUnknownHostKey
			}
			return nil
		},
	}
	for _, key := range c.hostKeys {
		config.HostKeyAlgorithms = append(config.HostKeyAlgorithms, hostKeyAlgorithms(key.Type())...)
	}
	client, err := dialSSH(ctx, l, config)
	if err != nil {
		return nil, err
	}
	s := &sshSession{client: client, stop: context.AfterFunc(ctx, func() { client.Close() }), maxBytes: maxBytes}
	if err := s.start(l.path); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// hostKeyAlgorithms returns the signature algorithms of a type of key.
func hostKeyAlgorithms(keyType string) []string {
	if keyType == ssh.KeyAlgoRSA {
		return []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	}
	return []string{keyType}
}

func dialSSH(ctx context.Context, l location, config *ssh.ClientConfig) (*ssh.Client, error) {
	conn, err := newDialer().DialContext(ctx, "tcp", l.address())
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(connectTimeout)) // if this fails, so does the handshake
	c, channels, requests, err := ssh.NewClientConn(conn, l.address(), config)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Time{})
	return ssh.NewClient(c, channels, requests), nil
}

// scanHostKeys returns the public keys that a host presents, like ssh-keyscan.
func scanHostKeys(ctx context.Context, l location) (keys []ssh.PublicKey, err error) {
	for _, keyType := range []string{ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoRSA} {
		_, err = dialSSH(ctx, l, &ssh.ClientConfig{
			HostKeyAlgorithms: hostKeyAlgorithms(keyType),
			HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
				keys = append(keys, key)
				return errUnknownHostKey // ends the handshake
			},
		})
		if !errors.Is(err, errUnknownHostKey) && !errors.As(err, new(*ssh.AlgorithmNegotiationError)) {
			break
		}
	}
	if len(keys) == 0 {
		return nil, err
	}
	return keys, nil
}

func (s *sshSession) start(path string) error {
	remote, err := s.client.NewSession()
	if err != nil {
		return err
	}
	var errs [3]error
	s.stdin, errs[0] = remote.StdinPipe()
	s.stdout, errs[1] = remote.StdoutPipe()
	s.stderr, errs[2] = remote.StderrPipe()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	if strings.HasPrefix(path, "/~") { // relative to a home directory
		path = path[1:]
	}
	return remote.Start("git-upload-pack '" + strings.ReplaceAll(path, "'", `'\''`) + "'")
}

// AdvertisedReferencesContext implements [session].
func (s *sshSession) AdvertisedReferencesContext(context.Context) (*packp.AdvRefs, error) {
	refs := packp.NewAdvRefs()
	err := refs.Decode(io.LimitReader(s.stdout, maxAdvertisementBytes))
	if line, ok := errors.AsType[*pktline.ErrorLine](err); ok {
		return nil, remoteError(line.Text)
	}
	switch {
	case errors.Is(err, packp.ErrEmptyInput):
		message, _ := io.ReadAll(io.LimitReader(s.stderr, 1000))
		return nil, remoteError(message)
	case errors.Is(err, packp.ErrEmptyAdvRefs), err == nil && refs.IsEmpty():
		return nil, transport.ErrEmptyRemoteRepository
	}
	return refs, err
}

// UploadPack implements [session].
func (s *sshSession) UploadPack(_ context.Context, req *packp.UploadPackRequest) (*packp.UploadPackResponse, error) {
	if err := req.UploadRequest.Encode(s.stdin); err != nil {
		return nil, err
	}
	if err := pktline.NewEncoder(s.stdin).EncodeString("done\n"); err != nil {
		return nil, err
	}
	res := packp.NewUploadPackResponse(req)
	return res, res.Decode(io.NopCloser(io.LimitReader(s.stdout, s.maxBytes)))
}

// Close implements [session].
func (s *sshSession) Close() error {
	s.stop()
	return s.client.Close()
}
