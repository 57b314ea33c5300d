package scope

import (
	"context"
	"reflect"
	"regexp"
	"strings"
)

// proxiedEffects follows the writes of executions on one connection to a proxy, which does not say
// whether it has registered a branch. It undoes an Effect only on proof, and forgets it when in doubt.
type proxiedEffects struct {
	statement   *Effect
	single      bool // an error undoes the whole text
	counted     bool // the row count covers the whole text
	transaction []*Effect
	autocommits bool // the local transaction may have ended behind the driver's back
}

var (
	countedWrite = regexp.MustCompile(`(?i)^(?:INSERT|UPDATE|DELETE|REPLACE|MERGE)$`)
	// rejection has the SQLSTATEs that prove a rollback: bad data, a constraint, bad SQL, a trigger's error, a refusal.
	rejection = regexp.MustCompile(`^(?:0A|21|22|23|25|42|44|45|P0)`)
)

func (p *proxiedEffects) before(ctx context.Context, s *Scope, verb Verb, queries []string) (err error) {
	if p.statement = nil; verb == Begin { // on MySQL it commits
		p.transaction = nil
	}
	if len(queries) == 0 || len(p.transaction) == 0 && (s.Execution == nil || s.XID == "") {
		return nil
	}
	text := Describe(false, queries...)
	if text.Kind == TextEscape {
		p.transaction, p.autocommits = nil, true
	}
	words := firstWords.FindStringSubmatch(queries[0])
	if verb != Write && !text.StatesWrite && (words == nil || !oneOf(words[1], "DO", "EXECUTE")) {
		return nil
	}
	p.single = len(queries) == 1 && verb == Write && !strings.Contains(strings.TrimRight(queries[0], "; \t\r\n"), ";")
	p.counted = p.single && words != nil && countedWrite.MatchString(words[1])
	p.statement, err = s.StartEffect(ctx, coordinatorOf(ctx))
	return err
}

func (p *proxiedEffects) after(changed, inTransaction bool, err error) {
	if p.single && isRejection(err) || p.counted && err == nil && !changed {
		p.statement.Undo()
	} else if p.statement != nil && inTransaction && !p.autocommits {
		p.transaction = append(p.transaction, p.statement)
	}
	p.statement = nil
	p.autocommits = p.autocommits || MySQLNumber(err) == 1213
}

func (p *proxiedEffects) end(verb Verb, err error) {
	if verb == Rollback || verb == Commit && isRejection(err) {
		for _, effect := range p.transaction {
			effect.Undo()
		}
	}
	p.transaction, p.autocommits = nil, false
}

// isRejection reports whether err proves that its statement has stored nothing.
func isRejection(err error) bool {
	if err == nil {
		return false
	}
	state := SQLState(err) + protocolField(err, 'C')
	if v := reflect.Indirect(reflect.ValueOf(err)); v.Kind() == reflect.Struct && v.Type().Name() == "MySQLError" {
		if field := v.FieldByName("SQLState"); field.IsValid() {
			code, _ := field.Interface().([5]byte)
			state = string(code[:])
		}
	}
	const mysqlCheckViolated = 3819 // has the general SQLSTATE
	return rejection.MatchString(state) || IsConflict(err) || MySQLNumber(err) == mysqlCheckViolated
}
