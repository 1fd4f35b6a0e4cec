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

// IntermediaryError describes a response that did not come from the server,
// such as a proxy's login page or a load balancer's 403. It does not mean that
// the server rejected the request, so callers should retry.
type IntermediaryError struct {
	Status      int
	ContentType string
	Location    string        // redirect target, which is not followed
	BodyPrefix  string        // start of the body, sanitized for logging
	Product     string        // proxy software, if the headers identify it
	RetryAfter  time.Duration // 0 if the header is absent
}

// Error returns a one-line description of the response.
func (e *IntermediaryError) Error() string {
	text := fmt.Sprintf("response is not from the server: status %d, %s", e.Status, e.ContentType)
	if e.ContentType == "" {
		text = fmt.Sprintf("response is not from the server: status %d, no content type", e.Status)
	}
	if e.Location != "" {
		text += ", redirect to " + e.Location
	}
	if e.BodyPrefix != "" {
		text += fmt.Sprintf(", body starts with %q", e.BodyPrefix)
	}
	if e.Product != "" {
		return text + "; sent by " + e.Product
	}
	return text + "; possibly sent by a proxy"
}

func newIntermediaryError(resp *http.Response, body []byte) error {
	return &IntermediaryError{
		Status:      resp.StatusCode,
		ContentType: sanitizeForLog(resp.Header.Get("Content-Type"), 100),
		Location:    sanitizeForLog(resp.Header.Get("Location"), 200),
		BodyPrefix:  sanitizeForLog(string(body[:min(len(body), 800)]), 200),
		Product:     detectProxySoftware(resp.Header),
		RetryAfter:  retryAfter(resp),
	}
}

// detectProxySoftware identifies well-known proxy software from the Server header,
// vendor-specific header names, or Via. Via is checked last because it may name
// a proxy that only forwarded the response.
func detectProxySoftware(h http.Header) string {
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
	for _, hint := range []string{h.Get("Server"), names, strings.Join(h.Values("Via"), " ")} {
		for _, product := range known {
			if strings.Contains(strings.ToLower(hint), product[0]) {
				return product[1]
			}
		}
	}
	return ""
}

// sanitizeForLog collapses whitespace, removes control characters and truncates the
// result to limit runes, making untrusted text safe to log.
func sanitizeForLog(body string, limit int) string {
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
	return string(runes[:min(len(runes), limit)])
}
