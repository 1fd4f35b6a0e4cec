package gitserver

import (
	"crypto/ed25519"
	"errors"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/crypto/ssh"
)

// SSH serves a server's repositories over SSH.
type SSH struct {
	URL        string // such as ssh://git@127.0.0.1:1234
	HostKey    string // in authorized_keys format
	server     *Server
	authorized atomic.Value // string
}

// StartSSH starts an SSH listener with a new host key. It accepts no client until
// [SSH.Authorize] is called.
func (s *Server) StartSSH() *SSH {
	s.t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	s.check(err)
	signer, err := ssh.NewSignerFromKey(key)
	s.check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.check(err)
	h := &SSH{URL: "ssh://git@" + listener.Addr().String(), HostKey: formatKey(signer.PublicKey()), server: s}
	config := &ssh.ServerConfig{PublicKeyCallback: h.authenticate}
	config.AddHostKey(signer)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { h.serve(conn, config) })
		}
	})
	s.t.Cleanup(func() {
		listener.Close()
		wg.Wait()
	})
	return h
}

func formatKey(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// Authorize sets the public key, in authorized_keys format, of the user git.
func (h *SSH) Authorize(publicKey string) { h.authorized.Store(publicKey) }

func (h *SSH) authenticate(conn ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
	if conn.User() != "git" || h.authorized.Load() != formatKey(key) {
		return nil, errors.New("unknown key")
	}
	return &ssh.Permissions{}, nil
}

// serve runs the first command of each session as git upload-pack.
func (h *SSH) serve(conn net.Conn, config *ssh.ServerConfig) {
	defer conn.Close()
	_, channels, globalRequests, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(globalRequests)
	for offer := range channels {
		channel, requests, err := offer.Accept()
		if err != nil {
			return
		}
		var payload struct{ Command string }
		if req := <-requests; req != nil && ssh.Unmarshal(req.Payload, &payload) == nil && req.Reply(true, nil) == nil {
			h.uploadPack(channel, strings.Trim(strings.TrimPrefix(payload.Command, "git-upload-pack "), "'"))
		}
		channel.Close()
	}
}

func (h *SSH) uploadPack(channel ssh.Channel, path string) {
	cmd := exec.Command("git", "upload-pack", filepath.Join(h.server.dir, path))
	cmd.Env, cmd.Stdout, cmd.Stderr = gitEnv(), channel, channel.Stderr()
	// With a pipe, Run does not wait for the client to close its side.
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(stdin, channel)
		stdin.Close()
	}()
	_ = cmd.Run() // the client receives the error output
}
