package scope

import (
	"container/list"
	"sync"
	"time"
)

const (
	cachedTextsMax = 1000
	explainedUses  = 2 // before a text is compiled
	foundMax       = 3 // in a row, before a probe is paused
	probeLifetime  = time.Minute
	probePause     = 5 * time.Second
)

// probeCache holds the compiled probes of a pool's most recently used texts.
type probeCache struct {
	mutex   sync.Mutex
	entries map[probeKey]*list.Element
	recent  list.List // of *probeEntry, the most recent first
}

// probeKey has no types, because neither pgx nor lib/pq declares any.
type probeKey struct{ login, text string }

type probeEntry struct {
	key         probeKey
	uses, found int
	probe       *compiledProbe
	compileAt   time.Time
	shut        int       // gates in a row
	gateAt      time.Time // the end of the gate's pause
	byKey       bool      // the last answer of is_by_key()
	askAt       time.Time // zero until outside code has used the text
}

// update calls change with the text's entry, if there is one.
func (c *probeCache) update(key probeKey, change func(*probeEntry)) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if element := c.entries[key]; element != nil {
		c.recent.MoveToFront(element)
		change(element.Value.(*probeEntry))
	}
}

// count records a use of the text that has taken all four steps.
func (c *probeCache) count(key probeKey) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.entryOf(key).uses++
}

// entryOf adds the text's entry if it is missing. The caller holds the mutex.
func (c *probeCache) entryOf(key probeKey) *probeEntry {
	if c.entries == nil {
		c.entries = map[probeKey]*list.Element{}
	}
	if c.entries[key] == nil {
		c.entries[key] = c.recent.PushFront(&probeEntry{key: key})
	}
	c.recent.MoveToFront(c.entries[key])
	if len(c.entries) > cachedTextsMax {
		delete(c.entries, c.recent.Remove(c.recent.Back()).(*probeEntry).key)
	}
	return c.entries[key].Value.(*probeEntry)
}

// lookUpByKey counts a use by outside code, and reports whether the text is a write by key.
// If due is true, which it never is at the first use, this caller alone asks the server.
func (c *probeCache) lookUpByKey(key probeKey, now time.Time) (byKey, due bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	e := c.entryOf(key)
	if e.askAt.IsZero() {
		e.askAt = now
	} else if due = !now.Before(e.askAt); due {
		e.askAt = now.Add(probeLifetime)
	}
	return e.byKey, due
}

// lookUp returns the text's probe or nil. If due is true, this caller alone compiles it and calls store.
func (c *probeCache) lookUp(key probeKey, now time.Time) (probe *compiledProbe, due bool) {
	c.update(key, func(e *probeEntry) {
		if probe, due = e.probe, e.uses >= explainedUses && !now.Before(e.compileAt); due {
			e.compileAt = now.Add(probePause)
		}
	})
	return probe, due
}

// store takes nil if the text has no probe for now.
func (c *probeCache) store(key probeKey, probe *compiledProbe, now time.Time) {
	c.update(key, func(e *probeEntry) {
		if e.probe, e.found = probe, 0; probe != nil {
			e.compileAt = now.Add(probeLifetime)
		}
	})
}

// triesGate is false while the text's gate is paused, because a shut gate only costs time.
func (c *probeCache) triesGate(key probeKey, now time.Time) (tries bool) {
	c.update(key, func(e *probeEntry) { tries = !now.Before(e.gateAt) })
	return tries
}

// noteGate records a result of after_gate(), or its equivalent for a read.
func (c *probeCache) noteGate(key probeKey, answer string, now time.Time) {
	if answer != "shut" {
		c.noteAnswer(key, answer, now)
	}
	c.update(key, func(e *probeEntry) {
		if e.shut++; answer != "shut" {
			e.shut = 0
		} else if e.shut >= foundMax {
			e.shut, e.gateAt = 0, now.Add(probePause)
		}
	})
}

// noteAnswer records a result of before_text() or after_text().
func (c *probeCache) noteAnswer(key probeKey, answer string, now time.Time) {
	c.update(key, func(e *probeEntry) {
		if e.found++; answer == "clear" {
			e.found = 0
		} else if answer != "found" || e.found >= foundMax {
			e.probe, e.compileAt = nil, now.Add(probePause)
		}
	})
}
