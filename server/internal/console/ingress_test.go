package console

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestCertificateStatus(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		tls   api.TLSMode
		state api.CertificateState
		left  time.Duration
		err   string
		want  status
	}{
		{api.TLSInternal, api.CertValid, time.Hour, "", status{severityOK, "Valid"}},
		{api.TLSCustom, api.CertValid, time.Hour, "", status{severityWarning, "Expires soon"}},
		{api.TLSCustom, api.CertValid, 2 * api.CertificateExpiryWarning, "", status{severityOK, "Valid"}},
		{api.TLSACME, api.CertValid, time.Hour, "timeout", status{severityWarning, "Renewal failed"}},
		{api.TLSACME, api.CertValid, -time.Hour, "", status{severityError, "Expired"}}, // a stale report
		{api.TLSACME, api.CertFailed, 0, "timeout", status{severityError, "Failed"}},
	} {
		var route api.RouteSummary
		route.TLS = tt.tls
		route.CertificateStatus = &api.CertificateStatus{
			State: tt.state, Error: tt.err, ExpiresAt: new(now.Add(tt.left)),
		}
		if got := certificateStatus(route, now); got != tt.want {
			t.Errorf("certificateStatus(%+v) = %v, want %v", tt, got, tt.want)
		}
	}
}
