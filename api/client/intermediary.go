package client

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"
)

// IntermediaryError is an answer that did not come from our server: a proxy's page, a
// load balancer's 403. It is never a verdict on the caller; ask again.
type IntermediaryError struct {
	Status      int
	ContentType string
	Location    string        // of a redirect, which is not followed
	BodyPrefix  string        // its first printable characters, for the log
	Product     string        // who answered, as the headers say it; "" where they do not
	RetryAfter  time.Duration // 0 when it was not said
}

// Error says in one line what came instead of an answer.
func (w *IntermediaryError) Error() string {
	text := fmt.Sprintf("not an answer of the server: status %d, %s", w.Status, w.ContentType)
	if w.ContentType == "" {
		text = fmt.Sprintf("not an answer of the server: status %d, no content type", w.Status)
	}
	if w.Location != "" {
		text += ", a redirect to " + w.Location
	}
	if w.BodyPrefix != "" {
		text += fmt.Sprintf(", beginning with %q", w.BodyPrefix)
	}
	if w.Product != "" {
		return text + "; " + w.Product + " answered"
	}
	return text + "; did a proxy answer?"
}

func weather(answer *http.Response, body []byte) error {
	return &IntermediaryError{
		Status:      answer.StatusCode,
		ContentType: printable(answer.Header.Get("Content-Type"), 100),
		Location:    printable(answer.Header.Get("Location"), 200),
		BodyPrefix:  printable(string(body[:min(len(body), 800)]), 200),
		Product:     answeredBy(answer.Header),
		RetryAfter:  retryAfter(answer),
	}
}

// answeredBy knows who stands between agents and servers by what they call themselves:
// in Server, in headers that only they have, and else in Via, which may be of one who
// only passed the answer on.
func answeredBy(h http.Header) string {
	known := [][2]string{
		{"squid", "squid"},
		{"zscaler", "Zscaler"},
		{"netskope", "Netskope"},
		{"bluecoat", "Blue Coat"},
		{"cloudflare", "Cloudflare"},
		{"cf-ray", "Cloudflare"},
		{"nginx", "nginx"},
		{"mitmproxy", "mitmproxy"},
		{"tinyproxy", "tinyproxy"},
		{"caddy", "Caddy"},
		{"apache", "Apache"},
	}
	names := strings.Join(slices.Collect(maps.Keys(h)), " ")
	for _, said := range []string{h.Get("Server"), names, strings.Join(h.Values("Via"), " ")} {
		for _, who := range known {
			if strings.Contains(strings.ToLower(said), who[0]) {
				return who[1]
			}
		}
	}
	return ""
}

// printable keeps a page from writing to the terminal of whoever reads a log.
func printable(body string, most int) string {
	text := strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return ' '
		}
		if !unicode.IsPrint(r) || r == unicode.ReplacementChar {
			return -1
		}
		return r
	}, body)
	runes := []rune(strings.Join(strings.Fields(text), " "))
	return string(runes[:min(len(runes), most)])
}
