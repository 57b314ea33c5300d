package scope

import (
	"fmt"
	"os"
	"sync/atomic"
)

// Compat is the release whose behaviour a program gets. The zero value is the default.
type Compat int

const (
	Compat03 Compat = iota - 2
	Compat04
	Compat05
	Compat06
)

var compatLevels = map[string]Compat{"": Compat05, "0.3": Compat03, "0.4": Compat04, "0.5": Compat05, "0.6": Compat06}

// String returns the value of TREATY_COMPAT for the level.
func (c Compat) String() string { return fmt.Sprint("0.", 5+int(c)) }

// optedIn records that a client or a middleware of this process has the option 0.6.
var optedIn atomic.Bool

// SelectCompat returns the level of a client or a middleware, whose option overrides TREATY_COMPAT.
func SelectCompat(option string) (Compat, error) {
	value := option
	if value == "" {
		value = os.Getenv("TREATY_COMPAT")
	}
	level, ok := compatLevels[value]
	if !ok {
		return Compat05, fmt.Errorf("treaty: Compat (TREATY_COMPAT) must be 0.3, 0.4, 0.5 or 0.6, not %q", value)
	}
	if option != "" && level == Compat06 {
		optedIn.Store(true)
	}
	return level, nil
}

// ProcessCompat returns the level of code that belongs to no client, such as a
// write with an unbound context: 0.6 once any option has asked for it, and
// otherwise that of TREATY_COMPAT.
func ProcessCompat() (Compat, error) {
	if optedIn.Load() {
		return Compat06, nil
	}
	return SelectCompat("")
}
