package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// lookAtServer finds out who is there, and whether he takes this node.
func (d *doctor) lookAtServer(ctx context.Context) bool {
	looking, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	seen, err := d.link.Probe(looking)
	if refused, ok := errors.AsType[*link.ProxyError](err); ok {
		return d.judge("connect", refused, "", "")
	}
	if d.cfg.detour.Proxied(d.server) && seen.Response != nil {
		d.say("connect", api.FindingOK, "the proxy lets this machine through", "")
	}
	if seen.Response != nil && seen.Response.TLS != nil && !d.lookAtTLS(*seen.Response.TLS, seen.ServerTime) {
		return false
	}
	if !d.judge("server", err, "it answers", "") {
		return false
	}
	if !seen.ServerTime.IsZero() {
		d.lookAtClock(d.cfg.Clock().Sub(seen.SentAt)/2 + seen.SentAt.Sub(seen.ServerTime))
	}
	lowest, _ := strconv.Atoi(seen.Response.Header.Get(api.HeaderProtocolMin))
	highest, _ := strconv.Atoi(seen.Response.Header.Get(api.HeaderProtocolMax))
	err = nil
	if api.Protocol < lowest || api.Protocol > highest {
		err = fmt.Errorf("%d is spoken here, and %d to %d there", api.Protocol, lowest, highest)
	}
	if !d.judge("protocol", err, strconv.Itoa(api.Protocol), "upgrade the older side") {
		return false
	}
	if d.id == nil {
		d.say("authentication", api.FindingWarning, "this machine has not joined, so the rest cannot be tried", "join")
		return false
	}
	err = d.link.ProbeStream(looking, false, 0, 0, func(string, []byte) {})
	if problem, ours := errors.AsType[*api.Error](err); ours { // what else may be wrong is the stream's
		return d.judge("authentication", problem, "", "")
	}
	d.say("authentication", api.FindingOK, "the server knows this node", "")
	return true
}

// lookAtTLS says whose certificate was shown.
func (d *doctor) lookAtTLS(state tls.ConnectionState, now time.Time) bool {
	chain := state.PeerCertificates // never empty: without one there is no answer
	last := chain[len(chain)-1]
	shown := fmt.Sprintf("%s, issued by %q, valid until %s; fingerprint of the CA: %s", tls.VersionName(state.Version), chain[0].Issuer.String(),
		chain[0].NotAfter.UTC().Format(time.RFC3339), seal.PinOf(last))
	if len(d.pins) == 0 {
		d.say("tls", api.FindingWarning, shown, "compare this fingerprint with the one that `beckon token create` prints, or give that one with --ca-sha256")
		return true
	}
	if now.IsZero() {
		now = d.cfg.Clock()
	}
	err := client.PinnedTLS(func() time.Time { return now }, d.pins...).VerifyConnection(state)
	if err != nil && d.cfg.proxies != nil && d.opened(chain, now) {
		d.say("tls", api.FindingWarning, "a proxy opens TLS: "+shown, "it works, by signed requests; better have it let this address pass untouched")
		return true
	}
	return d.judge("tls", err, shown, "")
}

// opened reports whether a chain is that of a proxy which may open TLS here.
func (d *doctor) opened(chain []*x509.Certificate, now time.Time) bool {
	server, err := url.Parse(d.server)
	if err != nil {
		return false
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err = chain[0].Verify(x509.VerifyOptions{DNSName: server.Hostname(), Roots: d.cfg.proxies, Intermediates: between, CurrentTime: now})
	return err == nil
}

func (d *doctor) lookAtClock(ahead time.Duration) {
	if ahead.Abs() < api.MaxSkew {
		d.say("clock", api.FindingOK, "right", "")
		return
	}
	where := "ahead of"
	if ahead < 0 {
		where = "behind"
	}
	d.say("clock", api.FindingWarning, fmt.Sprintf("%v %s the server's", ahead.Abs().Round(time.Second), where), "set it; the agent works all the same")
}

// lookAtLadder tries each way to be woken, side by side, and how large a request may be.
func (d *doctor) lookAtLadder(ctx context.Context) bool {
	var all sync.WaitGroup
	all.Go(func() { d.tryStream(ctx, "stream", false) })
	all.Go(func() { d.tryStream(ctx, "stream over HTTP/1.1", true) })
	all.Go(func() {
		began, ended := time.Now(), false
		err := d.link.ProbeStream(ctx, false, d.hold, 0, func(event string, _ []byte) { ended = ended || event == api.StreamReconnect })
		if ended {
			d.say("long poll", api.FindingOK, fmt.Sprintf("an answer may take %v", d.hold), "")
			return
		}
		d.say("long poll", api.FindingWarning, fmt.Sprintf("an answer that takes %v did not come; what cut it did so within %v: %v", d.hold, since(began), err), // a request may have been repeated
			"have the proxies on the way wait for a minute")
	})
	all.Go(func() { d.trySizes(ctx) })
	all.Wait()
	return true
}

// tryStream watches a stream, for when it begins, whether it is held back and when it is cut.
func (d *doctor) tryStream(ctx context.Context, check string, old bool) {
	began := time.Now()
	var opening, open, ended time.Duration
	err := d.link.ProbeStream(ctx, old, 0, d.hold, func(event string, _ []byte) {
		switch event {
		case api.StreamOpening:
			opening = since(began)
		case api.StreamOpen:
			open = since(began)
		case api.StreamReconnect:
			ended = since(began)
		}
	})
	const buffering = "have the proxies on the way pass text/event-stream on unbuffered; until then the agent polls"
	switch {
	case opening == 0:
		d.say(check, api.FindingWarning, fmt.Sprintf("no event came within %v: %v", since(began), err), buffering)
	case open == 0 || open-opening > proofTime:
		d.say(check, api.FindingWarning, "events are held back until more of them come", buffering)
	case ended == 0:
		d.say(check, api.FindingWarning, fmt.Sprintf("the first event came after %v, and the stream was cut after %v: %v", opening, since(began), err),
			"have the proxies on the way allow streams that last some minutes and are silent for 15 s")
	default:
		d.say(check, api.FindingOK, fmt.Sprintf("the first event came after %v, and the stream was there for %v", opening, d.hold), "")
	}
}

// since is never 0.
func since(began time.Time) time.Duration {
	return max(time.Since(began).Round(time.Millisecond), time.Millisecond)
}

// trySizes finds out how much may be sent at once. Results have up to 64 KiB.
func (d *doctor) trySizes(ctx context.Context) {
	var refused error
	for _, size := range []int{1_000_000, 100_000, 10_000} {
		_, err := link.Call(ctx, d.link, api.PostDiagnosis, api.DiagnosisRequest{Diagnosis: d.diagnosis(), Padding: strings.Repeat(".", size)}, 0)
		switch {
		case err != nil:
			refused = err
		case refused == nil:
			d.say("large requests", api.FindingOK, fmt.Sprintf("%d kB come through", size/1000), "")
			return
		default:
			d.say("large requests", api.FindingWarning, fmt.Sprintf("%d kB come through, and no more: %v", size/1000, refused), "have the proxies on the way take 1 MB")
			return
		}
	}
	d.say("large requests", api.FindingFailure, fmt.Sprintf("not even 10 kB come through: %v", refused), "have the proxies on the way take 1 MB")
}
