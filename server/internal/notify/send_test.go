package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/textproto"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// In these tests, the word "canary" marks text that must not leak into an error.
const slackToken = "T00000000-B00000000-canarycanarycanarycanary"

var injectionMessage = Message{
	Title: "Down\r\nBcc: x", Body: "<!channel> @everyone [a](b)\x1b[31m", Path: "/nodes/web",
	Fields: map[string]string{"state": "firing"},
}

const (
	wantTitle = "[Beckon] Down Bcc: x"
	wantBody  = "(!channel) (at)everyone (a)(b)"
	wantLink  = "https://beckon.test/nodes/web"
)

// serviceWithReceiver returns a Service whose HTTPS requests all go to handler.
func serviceWithReceiver(t *testing.T, handler http.HandlerFunc) *Service {
	t.Helper()
	srv := httptest.NewTLSServer(handler)
	t.Cleanup(srv.Close)
	transport := srv.Client().Transport.(*http.Transport)
	transport.TLSClientConfig.ServerName = "example.com"
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, srv.Listener.Addr().String())
	}
	return New(Config{Transport: transport, PublicURL: "https://beckon.test"})
}

func wantContent(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, want := range append(parts, wantTitle, wantBody, wantLink) {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}

func TestSendToWebhookSlackAndNtfy(t *testing.T) {
	for _, tt := range []struct {
		url, response string
		want          []string
	}{
		{"generic+https://hook.test/canary?key=1&@Authorization=Bearer+canary", "", []string{
			"POST /canary?key=1 ", "Authorization: Bearer canary", "application/json", `"state":"firing"`,
		}},
		{"slack://hook:" + slackToken + "@webhook", "ok", []string{
			"POST /services/T00000000/B00000000/canary", "Host: hooks.slack.com",
		}},
		{"slack://xoxb:" + slackToken + "@C123", `{"ok": true}`, []string{"Bearer xoxb-", `"channel":"C123"`}},
		{"ntfy://ntfy.test/canary?token=t", "{}", []string{"POST /canary ", "Bearer t", "Click: " + wantLink}},
	} {
		requests := make(chan []byte, 1)
		s := serviceWithReceiver(t, func(w http.ResponseWriter, r *http.Request) {
			dump, _ := httputil.DumpRequest(r, true)
			requests <- dump
			io.WriteString(w, tt.response)
		})
		if failure := s.send(t.Context(), tt.url, injectionMessage); failure != "" {
			t.Fatalf("send(%s) = %q, want success", tt.url, failure)
		}
		wantContent(t, string(<-requests), tt.want...)

		for _, status := range []int{http.StatusFound, http.StatusForbidden} {
			s = serviceWithReceiver(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Location", "/canary")
				http.Error(w, `{"error": "canary"}`, status)
			})
			want := fmt.Sprintf("the service returned HTTP %d %s", status, http.StatusText(status))
			if got := s.send(t.Context(), tt.url, injectionMessage); got != want {
				t.Errorf("send(%s) = %q, want %q", tt.url, got, want)
			}
		}
	}
}

func TestSlackErrorWithStatusOK(t *testing.T) {
	s := serviceWithReceiver(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"ok": false, "error": "channel_not_found: canary"}`)
	})
	if got := s.send(t.Context(), "slack://xoxb:"+slackToken+"@C123", injectionMessage); got != "channel_not_found" {
		t.Errorf("send() = %q, want channel_not_found", got)
	}
}

// receiveMail serves one SMTP session and returns what the client sent.
func receiveMail(l net.Listener, authReply string) string {
	conn, err := l.Accept()
	if err != nil {
		return ""
	}
	defer conn.Close()
	replies := map[string]string{
		"EHLO": "250-hello\r\n250 AUTH PLAIN", "AUTH": authReply, "*": "501 canceled",
		"MAIL": "250 ok", "RCPT": "250 ok", "DATA": "354 continue", ".": "250 ok", "QUIT": "221 bye",
	}
	var received strings.Builder
	c := textproto.NewConn(conn)
	c.PrintfLine("220 ready")
	for line, err := c.ReadLine(); err == nil; line, err = c.ReadLine() {
		fmt.Fprintln(&received, line)
		if verb, _, _ := strings.Cut(line, " "); replies[verb] != "" {
			c.PrintfLine("%s", replies[verb])
		}
	}
	return received.String()
}

func TestEmail(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s := New(Config{PublicURL: "https://beckon.test"})
	url := fmt.Sprintf("smtp://me:canary@%s/?from=beckon@example.com&to=ops@example.com", l.Addr())
	for reply, want := range map[string]string{
		"235 ok": "", "535 canary is wrong": "the mail server returned SMTP error 535",
	} {
		received := make(chan string, 1)
		go func() { received <- receiveMail(l, reply) }()
		if got := s.send(t.Context(), url, injectionMessage); got != want {
			t.Fatalf("send() = %q, want %q", got, want)
		}
		if mail := <-received; want == "" {
			wantContent(t, mail, "AUTH PLAIN", "RCPT TO:<ops@example.com>", "\nSubject: "+wantTitle+"\n")
		}
	}
}

func TestInvalidURLErrorOmitsTheURL(t *testing.T) {
	for _, url := range []string{
		"canary", "canary://x", "https://x/canary", "ntfy://x:canary/y", "ntfy://x/y?canary=1",
		"ntfy://x/y?priority=canary", "ntfy://x/y?skiptlsverify=yes", "slack://canary", "generic:canary",
		"generic://x?template=canary", "smtp://u:canary@x", "smtp://x?from=a@x&to=canary@x,b@x",
	} {
		if _, _, err := parseURL(url); !errors.Is(err, api.Invalid) || strings.Contains(err.Error(), "canary") {
			t.Errorf("parseURL(%q) = %v, want an invalid error without the URL", url, err)
		}
	}
}
