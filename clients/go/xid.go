package treaty

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"sync/atomic"
)

// The pattern admits no character that has a meaning in an SQL string or a header.
var xidPattern = regexp.MustCompile(`^[A-Za-z0-9._:\[\]-]{1,108}:[1-9][0-9]{0,18}$`)

func checkXID(xid string) error {
	if !xidPattern.MatchString(xid) {
		return fmt.Errorf("%w: %.140q is not of the form host:port:number", ErrInvalidXID, xid)
	}
	return nil
}

// binding is a context's global transaction.
type binding struct {
	xid string
	// A part of the transaction has failed. The flag keeps the block from
	// committing even if the coordinator could not be told.
	failed atomic.Bool
}

type bindingKey struct{}

func bindingOf(ctx context.Context) *binding {
	if b, ok := ctx.Value(bindingKey{}).(*binding); ok {
		return b
	}
	return &binding{xid: os.Getenv("TREATY_XID")}
}

// XID returns the xid of the global transaction that ctx is in, or "".
// For a context that was never given one it returns the environment variable
// TREATY_XID, which "treaty run" sets.
func XID(ctx context.Context) string {
	return bindingOf(ctx).xid
}

// WithXID returns a context that is in the global transaction xid, for example
// one that arrived through gRPC. With "" it returns a context that is in none.
// A malformed xid makes each call that uses the context fail with [ErrInvalidXID].
func WithXID(ctx context.Context, xid string) context.Context {
	b := bindingOf(ctx)
	if b.xid != xid {
		b = &binding{xid: xid}
	}
	return context.WithValue(ctx, bindingKey{}, b)
}

// JoinStatement returns the statement that tells treaty-proxy which global
// transaction a local transaction belongs to: xid, or none for "".
// The packages treatysql and treatypgx send it; so can a hook for another driver.
func JoinStatement(xid string) (string, error) {
	if xid != "" {
		if err := checkXID(xid); err != nil {
			return "", err
		}
	}
	return "SET treaty_xid_once = '" + xid + "'", nil
}
