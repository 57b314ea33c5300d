// Package treatysql connects database/sql to Treaty.
//
// [Open] and [Wrap] give a database whose local transactions join the global
// transaction of the caller's context. Its DSN must point to treaty-proxy, or to
// a PostgreSQL database with capture; with any other, every statement fails.
// [NewBarrier] guards TCC, saga and message participants.
//
// Always call the methods that take a context. The others, such as
// [sql.DB.Exec] and [sql.DB.Begin], are unbound, so their writes are refused.
package treatysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"io"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

// Open is like [sql.Open], but the database's local transactions join the
// global transaction of their context.
func Open(driverName, dsn string) (*sql.DB, error) {
	// database/sql offers no other way to find a registered driver.
	plain, err := sql.Open(driverName, dsn)
	if err != nil {
		return nil, err
	}
	d := plain.Driver()
	if err := plain.Close(); err != nil {
		return nil, err
	}
	c, err := hookedDriver{d}.OpenConnector(dsn)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(c), nil
}

// Wrap returns a connector for [sql.OpenDB] whose local transactions join the
// global transaction of their context.
func Wrap(c driver.Connector) driver.Connector {
	return connector{c, new(scope.Target)}
}

// NewOnce returns the middleware that applies each call once. db must come from [Open] or [Wrap].
func NewOnce(db *sql.DB, dialect treaty.Dialect) *treaty.Once {
	return treaty.NewOnce[*sql.Tx](database{db}, dialect)
}

// Unwrap returns the driver's own connection for the argument of a
// [sql.Conn.Raw] callback. Statements on it bypass the hook.
func Unwrap(driverConn any) any {
	if c, ok := driverConn.(interface{ unwrap() driver.Conn }); ok {
		return c.unwrap()
	}
	return driverConn
}

type hookedDriver struct{ inner driver.Driver }

func (d hookedDriver) Open(dsn string) (driver.Conn, error) {
	return Wrap(dsnConnector{d.inner, dsn}).Connect(context.Background())
}

func (d hookedDriver) OpenConnector(dsn string) (driver.Connector, error) {
	opener, ok := d.inner.(driver.DriverContext)
	if !ok {
		return Wrap(dsnConnector{d.inner, dsn}), nil
	}
	c, err := opener.OpenConnector(dsn)
	if err != nil {
		return nil, err
	}
	return Wrap(c), nil
}

type dsnConnector struct {
	driver driver.Driver
	dsn    string
}

func (c dsnConnector) Connect(context.Context) (driver.Conn, error) { return c.driver.Open(c.dsn) }
func (c dsnConnector) Driver() driver.Driver                        { return c.driver }

type connector struct {
	inner  driver.Connector
	target *scope.Target
}

func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	inner, err := c.inner.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return wrapConn(inner, c.target), nil
}

func (c connector) Driver() driver.Driver { return hookedDriver{c.inner.Driver()} }

func (c connector) Close() error {
	if closer, ok := c.inner.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}
