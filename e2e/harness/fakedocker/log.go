package fakedocker

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// WriteLog appends n lines to the log of each container of an image. The text
// of a line is its number. Starting a container also writes a line.
func (e *Engine) WriteLog(image string, n int) {
	e.Modify(image, func(c *Container) {
		for range n {
			c.writeLine(e.clock(), "")
		}
	})
}

// Print appends a line of text to the log of each container of an image.
func (e *Engine) Print(image, text string) {
	e.Modify(image, func(c *Container) { c.writeLine(e.clock(), text) })
}

type logLine struct {
	at   time.Time
	text string
}

// writeLine logs text or, if it is empty, the line's number.
func (c *Container) writeLine(now time.Time, text string) {
	text = cmp.Or(text, strconv.Itoa(len(c.log)+1))
	// Timestamps must differ even if the clock stands still.
	c.log = append(slices.Clip(c.log), logLine{now.Add(time.Duration(len(c.log))), text})
}

// notify wakes log followers. The caller must hold e.mu.
func (e *Engine) notify() {
	close(e.changed)
	e.changed = make(chan struct{})
}

// serveLogs serves a container's log. It ignores the since parameter, because the
// agent also filters lines by time.
func (e *Engine) serveLogs(w http.ResponseWriter, r *http.Request, id string) {
	snapshot := func() (Container, <-chan struct{}) {
		e.mu.Lock()
		defer e.mu.Unlock()
		return *cmp.Or(e.find(id), &Container{}), e.changed
	}
	c, changed := snapshot()
	next := 0
	if tail, err := strconv.Atoi(r.FormValue("tail")); err == nil {
		next = max(0, len(c.log)-tail)
	}
	for {
		for ; next < len(c.log); next++ {
			line := fmt.Sprintf("%s %s\n", c.log[next].at.UTC().Format(time.RFC3339Nano), c.log[next].text)
			w.Write(binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(line)))) // stdout frame header
			fmt.Fprint(w, line)
		}
		if r.FormValue("follow") == "" || !c.State.Running {
			return
		}
		http.NewResponseController(w).Flush()
		select {
		case <-changed:
			c, changed = snapshot()
		case <-r.Context().Done():
			return
		}
	}
}
