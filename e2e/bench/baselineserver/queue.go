package main

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// queue serves the four requests in a command's lifecycle: send, fetch, ack and post
// result. It commits the same rows as the Beckon server before each response, but it
// reads nothing from the database, checks no credentials and holds only one command
// per node.
type queue struct {
	db       *database
	key      ed25519.PrivateKey
	lastID   atomic.Int64
	commands sync.Map // node ID to its latest command
	streams  sync.Map // node ID to chan int64
}

type command struct {
	ID      string          `json:"id"`
	Seq     int64           `json:"seq"`
	Kind    string          `json:"kind"`
	Payload json.RawMessage `json:"payload"`
}

func openQueue(address string) (*queue, error) {
	db, err := openDatabase(address)
	if err != nil {
		return nil, err
	}
	q := &queue{db: db, key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	q.lastID.Store(1 << 32) // above any existing audit entry
	return q, nil
}

func (q *queue) register(mux *http.ServeMux) {
	for path, handler := range map[string]func(*http.Request, []byte) (any, error){
		api.SendCommand.Path: q.send, api.FetchCommands.Path: q.fetch, api.Ack.Path: q.ack, api.PostResult.Path: q.finish,
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			var res any
			body, err := io.ReadAll(r.Body)
			if err == nil {
				res, err = handler(r, body)
			}
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			writeJSON(w, res)
		})
	}
	mux.HandleFunc(api.Stream.Path, func(w http.ResponseWriter, r *http.Request) {
		cursors := make(chan int64, 1)
		q.streams.Store(nodeID(r), cursors)
		defer q.streams.CompareAndDelete(nodeID(r), cursors)
		serveStream(w, r, cursors)
	})
}

func nodeID(r *http.Request) string { return r.TLS.PeerCertificates[0].Subject.CommonName }

func (q *queue) send(r *http.Request, body []byte) (any, error) {
	var req api.SendCommandRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	c := command{ID: q.newID("cmd"), Seq: q.lastID.Add(1), Kind: req.Kind, Payload: req.Payload}
	response, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	now, sum := time.Now().UnixMilli(), sha256.Sum256(body)
	hash, signature := hex.EncodeToString(sum[:]), base64.StdEncoding.EncodeToString(ed25519.Sign(q.key, sum[:]))
	err = q.db.commit(
		exec(insertKey, r.Header.Get("Idempotency-Key"), hash, string(response), now),
		exec(advanceCursor, req.Node),
		exec(insertCommand, c.ID, req.Node, c.Seq, c.Kind, string(c.Payload), now, now+900_000),
		q.event("command_queued", req.Node, c.ID),
		exec(insertAudit, c.Seq, now, req.Node, hash, signature))
	if err != nil {
		return nil, err
	}
	q.commands.Store(req.Node, c)
	if cursors, ok := q.streams.Load(req.Node); ok {
		select {
		case cursors.(chan int64) <- c.Seq:
		default:
		}
	}
	return json.RawMessage(response), nil
}

func (q *queue) fetch(r *http.Request, _ []byte) (any, error) {
	value, ok := q.commands.Load(nodeID(r))
	if !ok {
		return nil, fmt.Errorf("node %s has no command", nodeID(r))
	}
	c := value.(command)
	data, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	item := api.Envelope{Data: string(data), Seq: c.Seq, Signature: ed25519.Sign(q.key, data)}
	return map[string]any{"commands": []api.Envelope{item}, "cursor": c.Seq},
		q.db.commit(exec(markDelivered, c.ID, time.Now().UnixMilli()), q.event("command_delivered", nodeID(r), c.ID))
}

func (q *queue) ack(r *http.Request, _ []byte) (any, error) {
	id := r.PathValue("id")
	return struct{}{}, q.db.commit(
		exec(markAcked, id, time.Now().UnixMilli(), r.Header.Get(api.HeaderAgentSession)),
		q.event("command_acked", nodeID(r), id))
}

func (q *queue) finish(r *http.Request, result []byte) (any, error) {
	id := r.PathValue("id")
	return struct{}{}, q.db.commit(
		exec(markSucceeded, id, time.Now().UnixMilli(), string(result)), q.event("command_succeeded", nodeID(r), id))
}

func (q *queue) event(kind, nodeID, commandID string) statement {
	return exec(insertEvent, q.newID("evt"), time.Now().UnixMilli(), kind, nodeID, commandID)
}

// newID returns an ID with the same length and sort order as the server's IDs.
func (q *queue) newID(prefix string) string {
	return fmt.Sprintf("%s_ffffffff-0000-7000-8000-%012x", prefix, q.lastID.Add(1))
}
