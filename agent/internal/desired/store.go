package desired

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/boltfile"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"go.etcd.io/bbolt"
)

const (
	appsBucket = "apps"
	metaBucket = "meta"
	imagesKey  = "images"
)

// Store persists desired state in bbolt. It is safe for concurrent use.
//
// Deleted records linger in bbolt's free pages, so each app is encrypted with a
// key in a separate file. Deleting that file makes every version of the record
// unreadable, and works even on a full disk.
type Store struct {
	path, keyDir, nodeID string

	mu     sync.Mutex
	db     *bbolt.DB // nil until there is something to store
	images imageHistory
}

// Contents holds the data that [Open] loaded from a store.
type Contents struct {
	Apps map[string]App // by name
	// Lost describes state that was discarded because it is corrupt or belongs
	// to an earlier identity of the machine.
	Lost error
}

// Open opens the database at path, with its keys in keyDir. The caller must hold
// the lock on the state directory. A corrupt database is quarantined.
func Open(path, keyDir, nodeID string) (*Store, Contents, error) {
	s := &Store{path: path, keyDir: keyDir, nodeID: nodeID}
	found := Contents{Apps: map[string]App{}}
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return s, found, os.RemoveAll(keyDir)
	}
	records, err := s.open()
	if _, corrupt := errors.AsType[boltfile.CorruptError](err); corrupt {
		found.Lost = fmt.Errorf("%s: %w", path, err)
		_, err := durable.Quarantine(path, time.Now())
		return s, found, errors.Join(err, os.RemoveAll(keyDir))
	}
	if err != nil {
		return nil, found, fmt.Errorf("open %s: %w", path, err)
	}
	for name, record := range records {
		app, err := s.decrypt(name, record)
		if err == nil {
			found.Apps[name] = app
			continue
		}
		found.Lost = errors.Join(found.Lost, fmt.Errorf("app %s: %w", name, err), s.Delete(name))
	}
	return s, found, nil
}

// open opens the database and returns the encrypted record of each app.
func (s *Store) open() (records map[string][]byte, err error) {
	records = map[string][]byte{}
	s.db, err = boltfile.Open(s.path, func(bucket []byte, b *bbolt.Bucket) error {
		return b.ForEach(func(key, value []byte) error {
			switch {
			case string(bucket) == appsBucket:
				if !api.ValidName(string(key)) {
					return fmt.Errorf("invalid app name %q", key)
				}
				records[string(key)] = bytes.Clone(value)
			case string(key) == imagesKey:
				return json.Unmarshal(value, &s.images)
			}
			return nil
		})
	})
	return records, err
}

// Close closes the database.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.db == nil {
		return nil
	}
	return s.db.Close()
}

// Put durably replaces the state of an app.
func (s *Store) Put(name string, app App) error {
	data, err := json.Marshal(app)
	if err != nil {
		return fmt.Errorf("encode app state: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	aead, err := s.loadKey(name)
	if err != nil {
		if aead, err = s.createKey(name); err != nil {
			return fmt.Errorf("save app state: %w", err)
		}
	}
	return s.update(appsBucket, func(b *bbolt.Bucket) error {
		return b.Put([]byte(name), aead.Seal(nil, nil, data, []byte(s.nodeID)))
	})
}

// Delete irrecoverably deletes the state of an app.
func (s *Store) Delete(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.RemoveAll(filepath.Join(s.keyDir, name)); err != nil {
		return fmt.Errorf("delete app state: %w", err)
	}
	if err := durable.SyncDir(s.keyDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete app state: %w", err)
	}
	return s.update(appsBucket, func(b *bbolt.Bucket) error { return b.Delete([]byte(name)) })
}

func (s *Store) update(bucket string, fn func(*bbolt.Bucket) error) error {
	if s.db == nil {
		if _, err := s.open(); err != nil {
			// A full disk can leave a partial file behind.
			return errors.Join(fmt.Errorf("create %s: %w", s.path, err), os.RemoveAll(s.path))
		}
	}
	err := s.db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte(bucket))
		if err != nil {
			return err
		}
		return fn(b)
	})
	if err != nil {
		return fmt.Errorf("save app state: %w", err)
	}
	return nil
}

func (s *Store) decrypt(name string, record []byte) (app App, err error) {
	aead, err := s.loadKey(name)
	if err != nil {
		return app, err
	}
	data, err := aead.Open(nil, nil, record, []byte(s.nodeID))
	if err != nil {
		return app, errors.New("the record is corrupt or predates a rejoin")
	}
	err = json.Unmarshal(data, &app)
	return app, err
}

func (s *Store) loadKey(name string) (cipher.AEAD, error) {
	key, err := os.ReadFile(filepath.Join(s.keyDir, name))
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (s *Store) createKey(name string) (cipher.AEAD, error) {
	if err := durable.EnsurePrivateDir(s.keyDir); err != nil {
		return nil, err
	}
	key := make([]byte, 32)
	rand.Read(key)
	if err := durable.Write(filepath.Join(s.keyDir, name), key, 0o600); err != nil {
		return nil, err
	}
	return s.loadKey(name)
}
