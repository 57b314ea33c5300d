package scope

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
)

// Verb is a statement's effect on its local transaction.
type Verb int

const (
	Other Verb = iota
	Write
	Begin
	Commit
	Rollback
)

const stillOpen = "a local transaction that has written is still open"

var (
	firstWords   = regexp.MustCompile(`^(?:[\s(]|(?:--|#).*|/\*(?s:.*?)\*/)*(\w+)(?i:\s+(?:WORK|TRANSACTION))?\s*(\w*)`)
	furtherWrite = regexp.MustCompile(`(?i)[();]\s*(?:INSERT|UPDATE|DELETE|REPLACE|MERGE)\s`)
)

// VerbOf classifies a statement by its keywords. The proxy, which parses SQL,
// covers the writes that this misses.
func VerbOf(query string) Verb {
	words := firstWords.FindStringSubmatch(query)
	if words == nil {
		return Other
	}
	first := strings.ToUpper(words[1])
	if (first == "WITH" || strings.Contains(query, ";")) && furtherWrite.MatchString(query) {
		return Write
	}
	switch first {
	case "INSERT", "UPDATE", "DELETE", "REPLACE", "MERGE":
		return Write
	case "BEGIN", "START":
		return Begin
	case "COMMIT", "END":
		return Commit
	case "ROLLBACK", "ABORT":
		if !strings.EqualFold(words[2], "TO") {
			return Rollback
		}
	}
	return Other
}

// Session ties the statements of one connection to a proxy to their scopes. A hook
// calls Before for each statement and, unless that fails, After or Abandon. It may
// repeat Before if the driver wants the statement prepared first.
type Session struct {
	queries   []string // of the statement in flight
	scope     *Scope   // of the current local transaction
	set       string   // the last SET
	verb      Verb
	statement *Work // the write in flight
	open      *Work // the local transaction, once it has written
	aborted   bool  // the server has rolled that transaction back
	effects   proxiedEffects
	noProxy   error // MySQL's own answer to the SET
}

// Before sends the xid of ctx to the proxy. In an open transaction, a context
// without an xid continues that transaction. A different xid goes to the proxy,
// which refuses it if the transaction has written.
func (c *Session) Before(ctx context.Context, verb Verb, inTransaction bool, queries []string, send func(set string) error) error {
	s := Of(ctx)
	if inTransaction && c.scope != nil && s.XID == "" && (verb == Commit || verb == Rollback) {
		s = c.scope
	} else if inTransaction {
		s = c.scope.continuedBy(s)
	}
	set, err := s.SetStatement()
	if err == nil {
		err = s.refuseWithoutXID(queries)
	}
	if err != nil {
		return err
	}
	var statement *Work
	if verb == Write && s.XID != "" {
		if statement, err = s.StartWrite("a write is still in flight"); err != nil {
			return err
		}
	}
	if err := c.effects.before(ctx, s, verb, queries); err != nil {
		statement.Finish(err)
		return err
	}
	// The SET of a scope without an xid changes while one of its blocks runs.
	if !inTransaction || set != c.set && (s != c.scope || verb == Write) {
		if err := c.announce(s, set, send); err != nil {
			c.Skipped()
			statement.Finish(err)
			return err
		}
		c.set = set
	}
	c.statement.Finish(nil)
	c.scope, c.verb, c.statement, c.queries = s, verb, statement, queries
	return nil
}

const (
	mysqlUnknownVariable = 1193
	mysqlSeveralRows     = 1242
	// requireReadOnly fails with mysqlSeveralRows unless the server is read-only. A promotion leaves connections open.
	requireReadOnly = "SET @treaty_replica = IF(@@global.innodb_read_only OR CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')," +
		" 1, (SELECT 1 UNION ALL SELECT 2))"
)

// announce sends the SET. A read-only MySQL server needs no proxy for statements outside global transactions.
func (c *Session) announce(s *Scope, set string, send func(string) error) error {
	if c.noProxy == nil {
		err := send(set)
		if err == nil {
			return nil
		} else if MySQLNumber(err) != mysqlUnknownVariable {
			return fmt.Errorf("treaty: %s failed (the DSN must point to treaty-proxy, or to PostgreSQL with capture): %w", set, err)
		}
		c.noProxy = err
	}
	err := send(requireReadOnly)
	if MySQLNumber(err) == mysqlSeveralRows {
		return fmt.Errorf("treaty: this MySQL server is writable, and has no proxy; connect through treaty-proxy,"+
			" or set read_only if it is a replica: %w", c.noProxy)
	} else if err == nil && s.XID != "" {
		return fmt.Errorf("treaty: refused: a statement of %s must wait for undecided rows, which a read-only server"+
			" cannot do; read on the primary", s.XID)
	}
	return err
}

// continuedBy returns the scope of a statement whose context has next, in a local
// transaction of s. It accepts a nil receiver.
func (s *Scope) continuedBy(next *Scope) *Scope {
	if s == nil || next.XID != "" {
		return next
	}
	// A bound context replaces a lost one.
	if own, _ := s.SetStatement(); own != unboundSet || next.Kind == Unbound || next == processOutside {
		return s
	}
	return next
}

// After records a statement's result. changed is false if it certainly changed no row.
func (c *Session) After(changed, inTransaction bool, err error) {
	c.effects.after(changed, inTransaction, err)
	c.aborted = c.aborted || c.open != nil && MySQLNumber(err) == 1213
	if isBusy(err, c.queries) {
		c.scope.noteBusy(err)
		err = errBusy
	}
	c.scope.NoteError(err)
	if c.statement != nil && c.open == nil && inTransaction && changed && err == nil {
		// Start fails only if the block has rolled back meanwhile.
		c.open, _ = c.scope.Start(stillOpen)
	}
	c.statement.Finish(err)
	c.statement, c.queries = nil, nil
	if !inTransaction || c.verb == Commit || c.verb == Rollback {
		c.End(c.verb, err)
	}
	c.verb = Other
}

// Scope returns the scope of the last statement, or nil.
func (c *Session) Scope() *Scope { return c.scope }

// CountsRows reports whether After needs to know if a statement that returns rows has returned any.
func (c *Session) CountsRows() bool { return c.effects.statement != nil && c.effects.counted }

// Skipped records that the driver has not sent the statement.
func (c *Session) Skipped() { c.effects.statement.Undo() }

// Abandon records that the statement in flight, if any, will not run.
func (c *Session) Abandon(err error) {
	c.statement.Finish(err)
	c.statement = nil
}

// Aborted records that the server has rolled the local transaction back.
func (c *Session) Aborted() { c.aborted = true }

// End records the end of the local transaction, with the result of the statement that ended it.
func (c *Session) End(verb Verb, err error) {
	c.effects.end(verb, err)
	c.scope.NoteError(err)
	if c.open != nil && err == nil {
		if verb == Rollback {
			err = errors.New("a local transaction was rolled back")
		} else if c.aborted {
			c.open.scope.Lose(errors.New("a local COMMIT stored nothing, because an SQL error before it was ignored"))
		}
	}
	c.open.Finish(err)
	c.open, c.aborted = nil, false
}

// IsConflict reports whether err wraps ErrConflict, or a driver's error for a lock conflict or a deadlock.
func IsConflict(err error) bool {
	state := SQLState(err)
	if state == "" {
		state = protocolField(err, 'C')
	}
	if errors.Is(err, ErrConflict) || state == "40001" || state == "40P01" || isNoWaitError(err) {
		return true
	}
	number := MySQLNumber(err)
	return number == 1213 || number == 1205
}

// MySQLNumber returns the number of the go-sql-driver/mysql error that err
// wraps, or 0. That type has no accessor, and this module imports no driver.
func MySQLNumber(err error) uint64 {
	for ; err != nil; err = errors.Unwrap(err) {
		if v := reflect.Indirect(reflect.ValueOf(err)); v.Kind() == reflect.Struct && v.Type().Name() == "MySQLError" {
			if number := v.FieldByName("Number"); number.CanUint() {
				return number.Uint()
			}
		}
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			for _, part := range joined.Unwrap() {
				if number := MySQLNumber(part); number != 0 {
					return number
				}
			}
		}
	}
	return 0
}
