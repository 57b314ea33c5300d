package treaty

import (
	"context"

	"treaty.invalid/treaty/internal/scope"
)

func checkXID(xid string) error { return scope.CheckXID(xid) }

// XID returns the xid of the global transaction that ctx is in, or "".
// For a context that was never given one it returns the environment variable
// TREATY_XID, which "treaty run" sets.
func XID(ctx context.Context) string {
	return scope.Of(ctx).XID
}

// WithXID returns a context that is in the global transaction xid, for example
// one that arrived in a job. A malformed xid makes each call that uses the
// context fail with [ErrInvalidXID]. So does ""; use [Outside] for work
// in no global transaction.
func WithXID(ctx context.Context, xid string) context.Context {
	if xid == "" {
		xid = scope.MissingXID
	}
	s := scope.Of(ctx)
	if s.XID != xid {
		s = &scope.Scope{XID: xid}
	}
	return scope.With(ctx, s)
}

// Outside returns a context that is deliberately in no global transaction, for
// a job or a migration. The database hooks refuse writes with a context
// that was never bound, unless the process has TREATY_OUTSIDE=yes.
func Outside(ctx context.Context) context.Context { return scope.With(ctx, scope.Of(ctx).Outside()) }

// JoinStatement returns the statement that tells treaty-proxy which global
// transaction a local transaction belongs to: xid, or none for "".
// The packages treatysql and treatypgx send it; so can a hook for another driver.
func JoinStatement(xid string) (string, error) {
	return (&scope.Scope{XID: xid}).SetStatement()
}
