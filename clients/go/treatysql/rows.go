package treatysql

import (
	"database/sql/driver"
	"io"
	"reflect"

	"treaty.invalid/treaty/internal/scope"
)

// rows is the result of a statement that can still fail after its last row, when it is sealed,
// registered and committed. A result that fits into scope.ReadAheadMax has been through all
// that before the application sees a row. A larger one goes through it at its end.
// A statement that waits for undecided rows is always read to its end first, with all its result sets.
type rows struct {
	inner     driver.Rows // nil once it is closed
	conn      ownConn
	statement *scope.Statement // nil if the hook only counts the rows, or awaits their end
	scope     *scope.Scope     // set if it awaits the result of issued
	issued    scope.Issued

	resultSet
	later   []resultSet    // that were read ahead
	atEnd   bool           // inner is at the end of a result set that is not its last
	current []driver.Value // the row for ScanColumn
	err     error          // the result of the statement
}

type resultSet struct {
	names   []string
	columns []column
	ahead   [][]driver.Value
}

// column outlives the driver's rows. It has database/sql's defaults for what the driver does not tell.
type column struct {
	scanType                         reflect.Type
	typeName                         string
	length, precision, scale         int64
	nullable                         bool
	hasLength, hasScale, hasNullable bool
}

func (r *rows) describe() {
	r.names = r.inner.Columns()
	r.columns = make([]column, len(r.names))
	for i := range r.columns {
		c := &r.columns[i]
		c.scanType = reflect.TypeFor[any]()
		if inner, ok := r.inner.(driver.RowsColumnTypeScanType); ok {
			c.scanType = inner.ColumnTypeScanType(i)
		}
		if inner, ok := r.inner.(driver.RowsColumnTypeDatabaseTypeName); ok {
			c.typeName = inner.ColumnTypeDatabaseTypeName(i)
		}
		if inner, ok := r.inner.(driver.RowsColumnTypeLength); ok {
			c.length, c.hasLength = inner.ColumnTypeLength(i)
		}
		if inner, ok := r.inner.(driver.RowsColumnTypePrecisionScale); ok {
			c.precision, c.scale, c.hasScale = inner.ColumnTypePrecisionScale(i)
		}
		if inner, ok := r.inner.(driver.RowsColumnTypeNullable); ok {
			c.nullable, c.hasNullable = inner.ColumnTypeNullable(i)
		}
	}
}

func (r *rows) waits() bool { return r.statement != nil && r.statement.Waits }

// readAhead closes inner if it reaches the end or fails.
func (r *rows) readAhead() error {
	var sets []resultSet
	for {
		r.readSetAhead()
		sets = append(sets, r.resultSet)
		if !r.waits() || r.inner == nil {
			break
		}
		if err := r.inner.(driver.RowsNextResultSet).NextResultSet(); err != nil {
			r.closeInner(err)
			break
		}
		r.resultSet, r.atEnd = resultSet{}, false
	}
	r.resultSet, r.later = sets[0], sets[1:]
	return r.err
}

func (r *rows) readSetAhead() {
	const valueSize = 16
	r.describe()
	for size := 0; size < scope.ReadAheadMax || r.waits(); size += valueSize * (1 + len(r.names)) {
		row := make([]driver.Value, len(r.names))
		if r.read(row) != nil {
			return
		}
		for i, value := range row {
			switch v := value.(type) {
			case []byte: // the driver reuses its buffer
				if size += len(v); v != nil {
					row[i] = append([]byte{}, v...)
				}
			case string:
				size += len(v)
			}
		}
		r.ahead = append(r.ahead, row)
	}
}

// read gets the driver's next row, and closes inner after the last one.
func (r *rows) read(row []driver.Value) error {
	err := r.inner.Next(row)
	if sets, ok := r.inner.(driver.RowsNextResultSet); ok && err == io.EOF && sets.HasNextResultSet() {
		r.atEnd = true
	} else if err != nil {
		r.closeInner(err)
	}
	return err
}

func (r *rows) closeInner(cause error) {
	if r.err = r.inner.Close(); cause != io.EOF {
		r.err = cause
	}
	r.inner, r.atEnd = nil, false
}

// finish ends a statement of which the application may have seen rows.
func (r *rows) finish() {
	defer func() { r.scope.NoteResult(r.issued, r.err) }()
	if r.statement == nil {
		return
	}
	failed := r.err != nil
	if _, r.err = r.statement.Finish(r.conn, true, false, r.err); r.err != nil && !failed {
		r.statement.Lose(r.err)
	}
}

func (r *rows) Next(row []driver.Value) error {
	if len(r.ahead) > 0 {
		copy(row, r.ahead[0])
		r.ahead = r.ahead[1:]
		return nil
	}
	if r.inner != nil && !r.atEnd {
		if r.read(row) == nil {
			return nil
		} else if r.inner == nil {
			r.finish()
		}
	}
	if r.err != nil {
		return r.err
	}
	return io.EOF
}

func (r *rows) Close() error {
	if r.inner != nil {
		r.closeInner(io.EOF)
		r.finish()
	}
	return r.err
}

func (r *rows) HasNextResultSet() bool { return r.atEnd || len(r.later) > 0 }

func (r *rows) NextResultSet() error {
	if len(r.later) > 0 {
		r.resultSet, r.later = r.later[0], r.later[1:]
		return nil
	}
	sets, ok := r.inner.(driver.RowsNextResultSet)
	if !ok {
		return io.EOF
	}
	err := sets.NextResultSet()
	if err == nil {
		r.ahead, r.atEnd = nil, false
		r.describe()
	} else {
		r.scope.NoteResult(r.issued, err)
	}
	return err
}

func (r *rows) Columns() []string                       { return r.names }
func (r *rows) ColumnTypeScanType(i int) reflect.Type   { return r.columns[i].scanType }
func (r *rows) ColumnTypeDatabaseTypeName(i int) string { return r.columns[i].typeName }

func (r *rows) ColumnTypeLength(i int) (int64, bool) {
	return r.columns[i].length, r.columns[i].hasLength
}

func (r *rows) ColumnTypeNullable(i int) (nullable, ok bool) {
	return r.columns[i].nullable, r.columns[i].hasNullable
}

func (r *rows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	return r.columns[i].precision, r.columns[i].scale, r.columns[i].hasScale
}
