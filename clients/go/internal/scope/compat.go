package scope

import (
	"fmt"
	"log"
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
	Compat07
	Compat08
	Compat09

	newestCompat = Compat09 // the newest that has behaviours of its own

	// compatUnnamed stands for the process's default, which a later client or the test mode can change.
	compatUnnamed = Compat03 - 1
)

// NewestSetting is what every hint advises.
var NewestSetting = "TREATY_COMPAT=" + newestCompat.String() + " (see docs/operate/upgrade.md)"

// Behaviour is a row of the table in docs/operate/older-releases.md. Its value is the first level that has it.
type Behaviour Compat

const (
	WrapsDriverErrors          = Behaviour(Compat09)
	FailsOpenTestTransactions  = Behaviour(Compat09)
	ReliesOnDetector           = Behaviour(Compat09)
	KeepsRowLocks              = Behaviour(Compat09)
	InheritsWaitingReads       = Behaviour(Compat09)
	WidensBatchesAfterCalls    = Behaviour(Compat08)
	HandsOverDeclines          = Behaviour(Compat08)
	RefusesUnjoinedReads       = Behaviour(Compat08)
	FailsSwallowedConflicts    = Behaviour(Compat08)
	RefusesParticipantWrites   = Behaviour(Compat08)
	AsksForReceipts            = Behaviour(Compat07)
	RefusesUnjoinedWrites      = Behaviour(Compat07)
	RefusesIndependentCalls    = Behaviour(Compat07)
	RefusesWritesBesideBarrier = Behaviour(Compat07)
	RefusesUnboundCalls        = Behaviour(Compat07)
	WatchesPublicResponses     = Behaviour(Compat07)
	RetriesTryConflicts        = Behaviour(Compat07)
	RefusesUnboundWrites       = Behaviour(Compat06)
	RefusesMissingXID          = Behaviour(Compat06)
	QueuesForRows              = Behaviour(Compat06)
	FailsDroppedWork           = Behaviour(Compat06)
	RetriesCalleeConflicts     = Behaviour(Compat05)
	AnswersRepeatsAtOnce       = Behaviour(Compat05)
	DetachesStepContext        = Behaviour(Compat05)
	HangsOnEarlyCompletion     = Behaviour(Compat05)
	FailsOnLateCalls           = Behaviour(Compat04)
	FailsOnLateWrites          = Behaviour(Compat04)
	ComparesSagaStarts         = Behaviour(Compat04)
)

// Has reports whether the level has the behaviour.
func (c Compat) Has(b Behaviour) bool { return c.resolve() >= Compat(b) }

// resolve prefers any option of the process to the implied level. Both defaults hold in every release.
func (c Compat) resolve() Compat {
	switch {
	case c != compatUnnamed:
		return c
	case !ImpliesLevel.Load():
		return Compat05
	case highestOption() != compatUnnamed:
		return highestOption()
	}
	return Compat09
}

// Has is Compat.Has for the behaviours from 0.7 on. For those, a scope follows
// ProcessCompat unless it is a block, or its middleware has the option.
func (s *Scope) Has(b Behaviour) bool {
	if s.Kind == Block || s.HasOption {
		return s.Compat.Has(b)
	}
	level, _ := ProcessCompat() // clients, middlewares and hooks report an invalid value
	return level.Has(b)
}

var compatLevels = map[string]Compat{"": compatUnnamed, "0.3": Compat03, "0.4": Compat04, "0.5": Compat05, "0.6": Compat06, "0.7": Compat07, "0.8": Compat08, "0.9": Compat09}

// String returns the value of TREATY_COMPAT for the level.
func (c Compat) String() string { return fmt.Sprint("0.", 5+int(c.resolve())) }

// optedIn is the distance of highestOption from compatUnnamed.
var optedIn atomic.Int32

// highestOption is that among the clients and middlewares of this process, or compatUnnamed.
func highestOption() Compat { return compatUnnamed + Compat(optedIn.Load()) }

// ImpliesLevel is set by the new name of the coordinator's address, and by treatytest.Main.
var ImpliesLevel atomic.Bool

// skipsUnsetWarning is set by any option, and by the first use of the package.
var skipsUnsetWarning atomic.Bool

// WarnIfUnset warns once if the process has chosen no level.
func WarnIfUnset() {
	if skipsUnsetWarning.Load() || skipsUnsetWarning.Swap(true) {
		return
	}
	ServersOfEnvironment()
	if ImpliesLevel.Load() || os.Getenv("TREATY_COMPAT") != "" {
		return
	}
	inTests := ""
	if StandIn.Load() != nil {
		inTests = ". In tests, call treatytest.Main from TestMain"
	}
	log.Printf("treaty: TREATY_COORDINATOR_URL is not in use, and TREATY_COMPAT is unset, so a repeated call can commit twice;"+
		" set TREATY_COORDINATOR_URL in place of TREATY_SERVER, or %s, or 0.5 to keep this behaviour without the warning%s", NewestSetting, inTests)
}

// SelectCompat returns the level of a client or a middleware, whose option overrides TREATY_COMPAT.
func SelectCompat(option string) (Compat, error) {
	value := option
	if value == "" {
		value = os.Getenv("TREATY_COMPAT")
	} else {
		skipsUnsetWarning.Store(true)
	}
	if value == "" && !ImpliesLevel.Load() {
		ServersOfEnvironment()
	}
	level, ok := compatLevels[value]
	if !ok {
		return Compat05, fmt.Errorf("treaty: Compat (TREATY_COMPAT) must be 0.3, 0.4, 0.5, 0.6, 0.7, 0.8 or 0.9, not %q", value)
	}
	for old := optedIn.Load(); option != "" && compatUnnamed+Compat(old) < level; old = optedIn.Load() {
		optedIn.CompareAndSwap(old, int32(level-compatUnnamed))
	}
	return level, nil
}

// ProcessCompat returns the level of code that belongs to no client, such as a
// write with an unbound context: the highest level above 0.5 that an option has
// asked for, and otherwise that of the environment.
func ProcessCompat() (Compat, error) {
	if level := highestOption(); level > Compat05 {
		return level, nil
	}
	return SelectCompat("")
}
