package httpapi

import (
	"net"
	"net/http"
	"sync"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Limits on concurrent downloads of agent binaries without credentials. Nodes are
// exempt, so that anonymous clients cannot delay their upgrades.
const (
	maxAnonymousDownloads           = 32
	maxAnonymousDownloadsPerAddress = 8
)

// bindReleaseRoutes binds the operator endpoints for agent releases.
func (s *Server) bindReleaseRoutes(r *rest.Router) {
	rest.BindRaw(r, api.AddAgentBinary, s.addAgentBinary)
	rest.BindList(r, api.ListAgentReleases, s.svc.Releases.List)
	rest.Bind(r, api.DeleteAgentRelease, s.svc.Releases.Delete)
}

// addAgentBinary implements [api.AddAgentBinary].
func (s *Server) addAgentBinary(w http.ResponseWriter, r *http.Request) error {
	var req api.AddAgentBinaryRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	if err := checkUploadHeaders(r, api.MaxAgentBinary); err != nil {
		return err
	}
	res, err := s.svc.Releases.Add(r.Context(), rest.UploadBody(w, r, api.MaxAgentBinary), req)
	if err != nil {
		return err
	}
	rest.WriteResponse(w, r, http.StatusCreated, res)
	return nil
}

// getPublicFile implements [api.GetPublicFile].
func (s *Server) getPublicFile(w http.ResponseWriter, r *http.Request) error {
	var req api.GetPublicFileRequest
	if err := rest.DecodeParams(r, &req); err != nil {
		return err
	}
	f, err := s.svc.Releases.Open(r.Context(), req.SHA256)
	if err != nil {
		return err
	}
	defer f.Close()
	if !f.IsScript && !s.isNode(r) {
		address, _, _ := net.SplitHostPort(r.RemoteAddr) // empty if not host:port
		if !s.downloads.acquire(address) {
			return api.Errorf(api.Unavailable, "too many downloads are in progress; retry later")
		}
		defer s.downloads.release(address)
	}
	return rest.ServeContent(w, r, api.FileETag(req.SHA256), f.Size, f)
}

// collectReleases adds the metrics of agent releases.
func collectReleases(tx *store.Tx, snapshot *metric.Snapshot) error {
	binaries, err := release.All(tx)
	var size int64
	for _, b := range binaries {
		size += b.SizeBytes
	}
	snapshot.Add(metric.ReleaseBytes, float64(size))
	return err
}

// isNode reports whether optionalNodeAuth identified a node that is not revoked.
func (s *Server) isNode(r *http.Request) bool {
	caller := auth.CallerFrom(r.Context())
	if caller.Node == "" {
		return false
	}
	_, err := s.svc.Nodes.Authorize(r.Context(), caller)
	return err == nil
}

// downloadLimiter counts anonymous downloads. The zero value is ready to use.
type downloadLimiter struct {
	mu        sync.Mutex
	total     int
	byAddress map[string]int
}

// acquire reports whether a download may start. If so, the caller must call release.
func (l *downloadLimiter) acquire(address string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= maxAnonymousDownloads || l.byAddress[address] >= maxAnonymousDownloadsPerAddress {
		return false
	}
	if l.byAddress == nil {
		l.byAddress = map[string]int{}
	}
	l.total++
	l.byAddress[address]++
	return true
}

func (l *downloadLimiter) release(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	if l.byAddress[address]--; l.byAddress[address] == 0 {
		delete(l.byAddress, address)
	}
}
