package scope

import (
	"regexp"
	"runtime"
	"runtime/debug"
)

// Only a stack trace names a goroutine and its parent.
var goroutineIDs = regexp.MustCompile(`(?m)^(?:created by .* in )?goroutine (\d+)`)

// BeginBlock records that the calling goroutine runs a block that was begun from s.
func (s *Scope) BeginBlock() (end func()) {
	var header [64]byte
	id := ""
	if s.Kind == Explicit {
		if match := goroutineIDs.FindSubmatch(header[:runtime.Stack(header[:], false)]); match != nil {
			id = string(match[1])
		}
	}
	s.countBlock(id, 1)
	return func() { s.countBlock(id, -1) }
}

func (s *Scope) countBlock(goroutine string, change int) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.blocks == nil {
		s.blocks = map[string]int{}
	}
	if s.blocks[goroutine] += change; s.blocks[goroutine] == 0 {
		delete(s.blocks, goroutine)
	}
}

// insideBlock reports whether the caller uses s inside a block that was begun
// from it. Independent workers may share a job's scope, so there a block covers
// only its own goroutine and that goroutine's children.
func (s *Scope) insideBlock() bool {
	s.mutex.Lock()
	none, all := len(s.blocks) == 0, s.blocks[""] > 0
	s.mutex.Unlock()
	if none || all {
		return all
	}
	matches := goroutineIDs.FindAllSubmatch(debug.Stack(), -1)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, match := range matches {
		if s.blocks[string(match[1])] > 0 {
			return true
		}
	}
	return false
}
