package process

import (
	"errors"
	"fmt"
	"time"
)

// backoff limits how often Recover restarts an instance.
type pause struct {
	next  time.Time
	delay time.Duration
}

const (
	firstPause   = time.Second
	longestPause = time.Minute
	healthy      = 5 * time.Minute // running this long resets the backoff
	mostInARow   = 5               // consecutive restarts allowed by OnFailure
)

// Recover starts instances that should be running but have no supervisor, for
// example after a reboot, and returns their IDs. Call it at agent startup and
// periodically. Repeated restarts of an instance back off to one per minute.
func (d *Driver) Recover() (started []string, err error) {
	d.reap()
	if err := d.sweepOnce(); err != nil {
		return nil, err
	}
	all, err := d.folders("")
	if err != nil {
		return nil, fmt.Errorf("list instances: %w", err)
	}
	var failed error
	for _, at := range all {
		done, err := d.keep(at)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("restart instance %s: %w", at.id(), err))
		}
		if done {
			started = append(started, at.id())
		}
	}
	return started, failed
}

func (d *Driver) sweepOnce() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.swept {
		return nil
	}
	d.swept = true
	return d.sweep()
}

// recoverInstance starts an instance if it needs a supervisor and its backoff
// has elapsed.
func (d *Driver) keep(at folder) (started bool, err error) {
	alive, err := at.alive()
	if err != nil {
		return false, err
	}
	w, s, err := at.intent()
	if err != nil {
		return false, err
	}
	if alive || !wanted(w, s) {
		d.rested(at.id(), alive, s)
		return false, nil
	}
	if !d.due(at.id()) {
		return false, nil
	}
	_, err = d.spawn(at, func(w *wish, s state) bool {
		started = wanted(*w, s)
		w.Again = true
		return started
	})
	return started && err == nil, err
}

// maybeResetBackoff clears the backoff of an instance that is stable or is no
// longer meant to run.
func (d *Driver) rested(id string, alive bool, s state) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !alive || s.Phase == living && s.StartedAt != nil && time.Since(*s.StartedAt) > healthy {
		delete(d.again, id)
	}
}

// allowRestart reports whether an instance's backoff has elapsed and, if so,
// starts the next, longer one.
func (d *Driver) due(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.again[id]
	if p == nil {
		p = &pause{delay: firstPause}
		d.again[id] = p
	}
	now := time.Now()
	if now.Before(p.next) {
		return false
	}
	p.next = now.Add(p.delay)
	p.delay = min(2*p.delay, longestPause)
	return true
}
