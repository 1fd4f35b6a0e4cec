package state

import (
	"errors"
	"io/fs"

	"github.com/beckon-fleet/beckon/api"
)

// CachedState is what a node remembers of its server: what it was told about
// itself, and where that was.
type CachedState struct {
	NodeID    string     `json:"node_id"`
	ConfigSeq int64      `json:"seq"` // of the config: an older one is not taken
	Config    api.Config `json:"config"`
	Server    string     `json:"server,omitempty"` // that answered last; "" is the one that the node joined with

	AccessSeq int64 `json:"access_seq,omitempty"` // of who may log in, likewise

	Wake WakeFallback `json:"wake,omitzero"`
}

// WakeFallback is how the node was woken last, where a better way did not work.
type WakeFallback struct {
	PollReason  string `json:"no_stream,omitempty"` // why there were polls; "" where there was a stream
	HTTP1Reason string `json:"old_http,omitempty"`  // why that was over HTTP/1.1; "" where it was not
}

// Memo returns what the node remembers; nothing, where the machine was another one
// then. A damaged file is put aside: the server says it again.
func (f *Dir) LoadCachedState(node string) (m CachedState, err error) {
	if err = f.load(memoFile, &m); errors.Is(err, fs.ErrNotExist) {
		err = nil
	} else if err != nil {
		m, err = CachedState{}, f.quarantine(memoFile, err)
	}
	if m.NodeID != node {
		m = CachedState{NodeID: node}
	}
	return m, err
}

// SaveCachedState writes what the node remembers.
func (f *Dir) SaveCachedState(m CachedState) error { return f.write(memoFile, m) }
