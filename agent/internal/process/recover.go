package process

import (
	"errors"
	"fmt"
	"time"
)

// backoff limits how often Recover restarts an instance.
type backoff struct {
	next  time.Time
	delay time.Duration
}

const (
	minBackoff   = time.Second
	maxBackoff   = time.Minute
	stableUptime = 5 * time.Minute // running this long resets the backoff
)

// Recover starts instances that should be running but have no supervisor, for
// example after a reboot, and returns their IDs. Call it at agent startup and
// periodically. Repeated restarts of an instance back off to one per minute.
func (d *Driver) Recover() (started []string, err error) {
	d.reap()
	if err := d.removeTempDirsOnce(); err != nil {
		return nil, err
	}
	all, err := d.instanceDirs("")
	if err != nil {
		return nil, fmt.Errorf("list instances: %w", err)
	}
	var errs error
	for _, inst := range all {
		restarted, err := d.recoverInstance(inst)
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("restart instance %s: %w", inst.id(), err))
		}
		if restarted {
			started = append(started, inst.id())
		}
	}
	return started, errs
}

// removeTempDirsOnce deletes the directories left by an interrupted Create or Remove. Only
// the first call has an effect.
func (d *Driver) removeTempDirsOnce() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tempDirsRemoved {
		return nil
	}
	d.tempDirsRemoved = true
	return d.removeTempDirs()
}

// recoverInstance starts an instance if it needs a supervisor and its backoff
// has elapsed.
func (d *Driver) recoverInstance(inst instanceDir) (started bool, err error) {
	alive, err := inst.alive()
	if err != nil {
		return false, err
	}
	desired, s, err := inst.loadStates()
	if err != nil {
		return false, err
	}
	if alive || !shouldRun(desired, s) {
		d.maybeResetBackoff(inst.id(), alive, s)
		return false, nil
	}
	if !d.allowRestart(inst.id()) {
		return false, nil
	}
	_, err = d.spawn(inst, func(desired *desiredState, s state) bool {
		started = shouldRun(*desired, s)
		desired.Recovered = true
		return started
	})
	return started && err == nil, err
}

// maybeResetBackoff clears the backoff of an instance that is stable or is no
// longer meant to run.
func (d *Driver) maybeResetBackoff(id string, alive bool, s state) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !alive || s.Phase == phaseRunning && s.StartedAt != nil && time.Since(*s.StartedAt) > stableUptime {
		delete(d.backoffs, id)
	}
}

// allowRestart reports whether an instance's backoff has elapsed and, if so,
// starts the next, longer one.
func (d *Driver) allowRestart(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	b := d.backoffs[id]
	if b == nil {
		b = &backoff{delay: minBackoff}
		d.backoffs[id] = b
	}
	now := time.Now()
	if now.Before(b.next) {
		return false
	}
	b.next = now.Add(b.delay)
	b.delay = min(2*b.delay, maxBackoff)
	return true
}
