package scope

import (
	"errors"
	"regexp"
	"strings"
)

var (
	rowPattern = regexp.MustCompile(`^[!-~]{1,300}$`)
	mysqlRow   = regexp.MustCompile(` \[row (\S+)\]`)
)

// Row returns the name by which the coordinator queues for the row of the scope's last conflict, or "".
func (s *Scope) Row() string {
	row, _ := s.row.Load().(string)
	return row
}

// NoteRow records such a name, and ignores any other text.
func (s *Scope) NoteRow(row string) {
	if s.XID != "" && strings.Contains(row, "@") && rowPattern.MatchString(row) {
		s.row.Store(row)
	}
}

// rowOf returns the text in which capture or the proxy names the row of a conflict.
func rowOf(err error) string {
	if state := SQLState(err); state == "40001" || state != "" && isNoWaitError(err) {
		return pgField(err, "ConstraintName") + pgField(err, "Constraint") // pgx and lib/pq
	} else if protocolField(err, 'C') == "40001" || isNoWaitError(err) {
		return protocolField(err, 'n')
	} else if number := MySQLNumber(err); number == 1213 || number == 1205 {
		if match := mysqlRow.FindStringSubmatch(err.Error()); match != nil {
			return match[1]
		}
	}
	return ""
}

// protocolField reads an error of Bun's pgdriver, which works only through the proxy.
func protocolField(err error, code byte) string {
	type bunError interface {
		error
		Field(byte) string
	}
	if pg, ok := errors.AsType[bunError](err); ok {
		return pg.Field(code)
	}
	return ""
}
