package scope

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// ReadAheadMax is how many bytes of a result a hook holds back until its statement has ended,
	// unless the statement Waits.
	ReadAheadMax = 1 << 20
	// RollbackTimeout bounds a hook's own ROLLBACK, which ignores the caller's context.
	RollbackTimeout = 5 * time.Second

	repeatHint         = "Repeating the local transaction can succeed."
	repeatBackoffFirst = 5 * time.Millisecond
	repeatBackoffMax   = 200 * time.Millisecond
	repeatTime         = 10 * time.Second

	noCapture = `treaty: this database has neither capture nor a proxy: run "treaty at install DSN" and "treaty agent", or connect through treaty-proxy: %w`

	captureVersionMin = 6
	oldCapture        = `treaty: refused: capture's functions in this database are too old for this package; run "treaty at install DSN" again`
)

// onlyLocks matches the seal's result for a branch that has changed nothing.
var onlyLocks = regexp.MustCompile(`"verb" *: *"LOCK"`)

// Coordinator is what a hook needs of a treaty.Client.
type Coordinator interface {
	// Register registers the branch that treaty_at.seal() has described.
	Register(ctx context.Context, xid, body string) error
	// Verdict asks whether the deadlock detector has cancelled a statement of the transaction.
	Verdict(ctx context.Context, xid string) (Verdict, error)
	// IsDecided reports whether Register has failed because the transaction takes no more branches.
	IsDecided(err error) bool
	// OpenWork announces a local transaction that has written.
	OpenWork(ctx context.Context, xid, key string) error
	// EndWork reports its end, and only logs a failure.
	EndWork(xid, key, status string)
	// ReportKey sets the status of an execution's key, and waits for the response. Errors show the route.
	ReportKey(ctx context.Context, xid, key, status, route string) error
}

// DefaultCoordinator returns the client that the environment configures. Package treaty sets it.
var DefaultCoordinator func() (Coordinator, error)

type coordinatorKey struct{}

// WithCoordinator returns a context whose branches register through c.
func WithCoordinator(ctx context.Context, c Coordinator) context.Context {
	return context.WithValue(ctx, coordinatorKey{}, c)
}

// coordinatorOf returns nil for the default one.
func coordinatorOf(ctx context.Context) Coordinator {
	c, _ := ctx.Value(coordinatorKey{}).(Coordinator)
	return c
}

func orDefault(c Coordinator) (Coordinator, error) {
	if c != nil {
		return c, nil
	}
	return DefaultCoordinator()
}

// HandledKey marks the context of a statement that treatysql has tied to its scope.
// A treatypgx hook below it lets that statement pass.
type HandledKey struct{}

// Status is the state of a connection, as in PostgreSQL's ReadyForQuery.
type Status byte

const (
	Unknown Status = 0
	Idle    Status = 'I'
	Open    Status = 'T'
	Failed  Status = 'E'
	Closed  Status = 'X'
)

// Conn sends a hook's own statements, none of which may leave a prepared statement.
type Conn interface {
	Exec(ctx context.Context, sql string) error
	// Query returns a single text, or "" for NULL. An argument is a string, or a result of the hook's Encoder.
	Query(ctx context.Context, sql string, arguments ...any) (string, error)
	// Rollback ends the local transaction, or else makes the connection unusable.
	Rollback()
	// Status is Unknown if the driver does not tell.
	Status() Status
}

// Counter is a Conn that can tell the session whether the extension's hook is active.
type Counter interface {
	// Count is Exec, and returns the number of rows of the text's last statement.
	Count(ctx context.Context, sql string) (int64, error)
}

// Target is what the connections of one pool know about their server.
type Target struct {
	direct   atomic.Bool // it has capture, of captureVersionMin or later
	compiled probeCache
	routines atomic.Pointer[writingRoutines]
}

// Direct does the proxy's job for one connection to a PostgreSQL server with
// capture. While it is not Active, the hook uses a Session, and shows its errors to Detect.
//
// A local transaction joins before its first statement that can write, and is
// sealed and registered before its COMMIT. A statement in autocommit is wrapped
// in a local transaction of its own. After a locking statement, the local transaction
// waits for the global transactions that hold the locked rows. outside.go has the statements without an xid.
type Direct struct {
	target  *Target
	status  Status // as far as the statements tell
	strict  string // treaty.strict: "on", "off", or "" until it is needed
	probes  string // likewise, whether treaty.reads has a value or a default
	local   local
	current *Statement

	login      string              // the database and the role, if the connection probes
	firstTypes map[string][]uint32 // see keepsTypes
}

// local is the state of one local transaction.
type local struct {
	scope        *Scope
	coordinator  Coordinator // nil for the default one
	joined       bool        // it has joined scope.XID
	rejoin       bool        // a ROLLBACK TO may have undone that
	hooked       bool        // by its last join, the server waits and keeps locks within each statement
	guards       bool        // it has had a guarded statement
	entry        string      // its last call of enter_outside(), for which rejoin and hooked count too
	mark         string      // the last SET LOCAL treaty.strict, or "?" after a ROLLBACK TO
	wroteOutside bool
	cursorLock   Lock    // of the cursors that it has declared
	open         *Work   // once it has written, or is about to register
	key          string  // of its open work at the coordinator
	effect       *Effect // in an execution, which needs no such key
	refusal      error   // it has written, and must not commit
	savepoints   savepoints
}

// NewDirect returns the state of a connection that is not in a transaction.
func NewDirect(target *Target) *Direct { return &Direct{target: target, status: Idle} }

// Active reports whether the connection is known to need Direct.
func (d *Direct) Active() bool {
	return d.target.direct.Load() || d.local.scope != nil || d.current != nil
}

// Continue returns the context for a statement of a driver's transaction object, which was
// begun with the context begin. If a COMMIT statement has ended the local transaction
// behind that object, its further statements must not leave the global one.
func (d *Direct) Continue(ctx, begin context.Context) context.Context {
	if d.status != Idle || Of(ctx).XID != "" || Of(begin).XID == "" {
		return ctx
	}
	return context.WithValue(With(ctx, Of(begin)), coordinatorKey{}, begin.Value(coordinatorKey{}))
}

// Detect examines an error of Session.Before. It returns nil if the server has a capture that the package can use.
func (d *Direct) Detect(ctx context.Context, conn Conn, err error) error {
	if SQLState(err) != "42704" {
		return err
	}
	state, failure := conn.Query(ctx, "SELECT CASE WHEN pg_catalog.to_regprocedure('treaty_at.version()') IS NULL THEN 'absent' ELSE 'present' END")
	if state == "present" {
		state, failure = conn.Query(ctx, "SELECT treaty_at.version()::text")
	}
	version, _ := strconv.ParseInt(state, 10, 64)
	if failure != nil {
		return fmt.Errorf("treaty: looking for capture: %w", failure)
	} else if state == "absent" {
		return fmt.Errorf(noCapture, errors.Unwrap(err))
	} else if version < captureVersionMin {
		err = errors.New(oldCapture)
		Of(ctx).drop(err)
		return err
	}
	d.target.direct.Store(true)
	return nil
}

// Statement is a call of the application between Direct.Start and its Finish.
type Statement struct {
	Text
	// Wrapped is true if Finish commits the statement.
	Wrapped bool
	// Watched is true if Finish can fail although the statement has not, as it can if Wrapped, or can replace its error.
	// The hook must then call it before the application learns of the result.
	Watched bool
	// Waits is true if Finish waits for the holders of the rows that the statement has locked or read,
	// or if the extension's hook may do so after the last locked row.
	// The application must get no row unless that succeeds. It implies Watched.
	Waits bool
	// Probes is true once the session has begun to plan the statement. An error of Start is then the statement's own.
	Probes bool
	// ByKey is true if Finish needs to know whether the statement has changed a row, and repeats it if not.
	// It implies Watched.
	ByKey bool
	// Gate, unless it is empty, is the text that the hook must send in place of the application's, with the same parameters.
	// Finish then needs to know whether a read has returned a row. It implies Waits.
	Gate string

	guarded         bool // it has no xid, and waits all the same
	marks           bool // its wrapper lets a strict role write without an xid
	direct          *Direct
	ctx             context.Context
	scope           *Scope
	queries         []string
	arguments       Explainer // the Conn of Start, if it is one
	sent            time.Time
	plans           []any    // nil waits for whole tables
	key             probeKey // zero if the call cannot have a compiled probe
	compiled        *boundProbe
	probesAgain     bool // Finish calls after_read()
	awaitsLocks     bool // Finish calls wait_for_locked_rows()
	saysNoWait      bool // Finish turns treaty.nowait off
	rereads         int
	inFlight        *Work
	mayBeFirstWrite bool // in the application's own local transaction
	askedForVerdict bool
	backoff         time.Duration
	deadline        time.Time // for repeats
}

// Scope returns the scope in which the statement runs. It accepts a nil receiver.
func (st *Statement) Scope() *Scope {
	if st == nil {
		return nil
	}
	return st.scope
}

// Start prepares the connection for the application's queries. Unless it fails,
// the hook runs them and calls Finish. If it fails for a COMMIT, it has rolled back,
// unless the result is nil because the previous statement has not ended.
func (d *Direct) Start(ctx context.Context, conn Conn, queries ...string) (*Statement, error) {
	st := &Statement{Text: Describe(false, queries...), direct: d, ctx: ctx, queries: queries}
	if d.current != nil && (d.current.Watched || d.current.scope.XID != "") {
		// It would go on outside the local transaction that was prepared for it.
		return nil, errors.New("treaty: the connection's previous statement has not ended")
	}
	if status := conn.Status(); status != Unknown {
		d.setStatus(status)
	}
	st.arguments, _ = conn.(Explainer)
	if err := d.start(conn, st, queries); err != nil {
		err = st.endNoWait(conn, err)
		st.ExplainCancel(err)
		if st.Wrapped || st.Kind == TextCommit {
			conn.Rollback()
			d.end(err, st.Wrapped)
		} else if conn.Status() == Closed {
			d.end(err, false)
		}
		st.scope.NoteError(err)
		st.inFlight.Finish(err)
		return st, err
	}
	d.current, st.sent = st, time.Now()
	return st, nil
}

func (d *Direct) setStatus(status Status) {
	if status == Idle || status == Closed {
		d.end(errors.New("a local transaction has ended without the hook"), false)
	}
	d.status = status
}

func (d *Direct) start(conn Conn, st *Statement, queries []string) (err error) {
	ctx, l := st.ctx, &d.local
	s := l.scope.continuedBy(Of(ctx))
	if st.scope = s; s.XID != "" {
		if err := st.refuseEscape(conn, queries); err != nil {
			return err
		}
	} else if err := s.refuseWithoutXID(queries); err != nil {
		return err
	}
	switch {
	case st.Kind == TextCommit && (l.joined || l.refusal != nil):
		return d.prepareCommit(ctx, conn)
	case st.Kind == TextCommit && l.guards:
		st.Watched = true // a deferred constraint can fail on an undecided row
		return nil
	case st.Kind == TextEscape && st.Writes:
		return st.requireHook(conn)
	case st.Kind == TextCommit || st.Kind == TextRollback || st.Kind == TextRollbackTo || st.Kind == TextEscape:
		return nil
	case d.status == Failed || d.status == Closed:
		return nil
	}

	set, err := s.SetStatement()
	if err != nil {
		return err
	}
	outside := s.XID == "" && set != unboundSet && d.strict != "off"
	if s.XID == "" {
		if st.guarded, err = st.isGuarded(conn); err != nil {
			return err
		}
	}
	if d.status == Unknown && (s.XID != "" || outside || st.guarded) {
		if err := d.learnStatus(ctx, conn); err != nil {
			return err
		}
		return d.start(conn, st, queries)
	}
	if err := st.chooseByKey(conn); err != nil {
		return err
	}
	if d.status == Idle {
		switch {
		case st.Kind == TextBegin:
			l.adopt(ctx, s)
			if outside {
				_, err = d.isStrict(ctx, conn) // later, the query would take the snapshot
			}
			if err != nil {
				d.local = local{}
			}
		case s.XID != "" && st.Kind == TextQuery:
			if err = st.countInFlight(); err == nil {
				err = st.startWrapped(conn)
			}
		default:
			if outside && st.ChangesRows {
				st.marks, err = d.isStrict(ctx, conn)
			}
			if err == nil && st.guarded && !st.ByKey {
				err = st.startWrapped(conn)
			} else if st.marks {
				err = st.wrap(conn)
			}
		}
		return err
	}

	if st.Kind == TextPassive && l.joined && s.XID != "" && slices.ContainsFunc(queries, checksConstraints.MatchString) {
		st.Kind, st.MayWrite = TextQuery, true
	}
	if st.Kind == TextPassive || st.Kind == TextBegin {
		if !l.joined && !l.wroteOutside {
			l.adopt(ctx, s)
			if st.LocksTable && s.XID != "" {
				return nameLocker(ctx, conn, s.XID)
			}
		}
		return nil
	} else if s.XID == "" {
		l.adopt(ctx, s)
		if err := d.mark(ctx, conn, outside); err != nil {
			return err
		}
		return st.startOutside(conn)
	} else if l.wroteOutside {
		return fmt.Errorf("treaty: the open local transaction has written outside any global transaction, so it cannot join %s; end it first", s.XID)
	}
	if err := st.countInFlight(); err != nil {
		return err
	}
	if !l.joined || l.rejoin || l.scope.XID != s.XID {
		if err := d.join(ctx, conn, "", s); err != nil {
			return err
		}
	}
	if err := d.prepareRewind(conn, st); err != nil {
		return err
	}
	if l.open == nil {
		l.adopt(ctx, s)
		st.Watched, st.mayBeFirstWrite = st.MayWrite, st.MayWrite
	}
	if err := st.probe(conn); err != nil {
		return err
	}
	st.planWait()
	return nil
}

// nameLocker shows the xid to the deadlock detector without taking the snapshot; see capture/locks/detector.sql.
func nameLocker(ctx context.Context, conn Conn, xid string) error {
	const prefix, xidMax = "treaty lock ", 51
	name, err := conn.Query(ctx, "SHOW application_name")
	if err != nil {
		return err
	}
	if len(xid) > xidMax {
		xid = xid[len(xid)-xidMax:]
	}
	set := "SET LOCAL application_name = '" + prefix + xid + "'"
	if !strings.HasPrefix(name, prefix) {
		set += "; SET LOCAL treaty.application_name = E'" + strings.NewReplacer(`\`, `\\`, "'", "''").Replace(name) + "'"
	}
	return conn.Exec(ctx, set)
}

// planWait decides whether the statement waits for locked rows.
func (st *Statement) planWait() {
	l := &st.direct.local
	if l.cursorLock.raise(st.CursorLock); st.Fetches {
		st.Lock.raise(l.cursorLock)
	}
	st.Watched = st.Watched || st.MayWrite && st.direct.errorsWait()
	if l.hooked {
		// A conflict can follow a row, and Finish must see it.
		st.Waits, st.compiled = st.Lock != NoLock, nil
		st.Watched = st.Watched || st.Waits || st.direct.probes == "on" && (st.Scans != NoScan || st.Fetches)
	} else if st.Lock != NoLock {
		st.Watched, st.Waits, st.awaitsLocks = true, true, true
	}
}

func (st *Statement) waitForHolders(conn Conn, changed, repeatable bool) (again bool, err error) {
	if st.awaitsLocks {
		err = conn.Exec(st.ctx, fmt.Sprintf("SELECT treaty_at.wait_for_locked_rows(%t)", st.Lock == KeyShare))
	}
	if err == nil && st.Gate != "" {
		again, err = st.checkGate(conn, changed)
	} else if err == nil && st.compiled != nil && st.compiled.follows {
		again, err = st.checkPlainRead(conn, repeatable)
	} else if err == nil && st.probesAgain && repeatable && st.canReread() {
		again, err = st.checkOrReread(conn)
	} else if err == nil && st.probesAgain {
		err = conn.Exec(st.ctx, "SELECT treaty_at.after_read()")
	}
	if err != nil && SQLState(err) == "" {
		// The server may not have failed the transaction, although the statement has failed for the application.
		st.direct.local.refusal = fmt.Errorf("treaty: the wait for undecided rows was interrupted, so the local transaction cannot commit: %v", err)
	}
	return again, err
}

func (l *local) adopt(ctx context.Context, s *Scope) {
	if c, ok := ctx.Value(coordinatorKey{}).(Coordinator); ok && Of(ctx).XID == s.XID {
		l.coordinator = c
	} else if l.scope != nil && l.scope.XID != s.XID {
		l.coordinator = nil
	}
	l.scope = s
}

func (st *Statement) refuseEscape(conn Conn, queries []string) error {
	for _, query := range queries {
		if !strings.Contains(query, `\`) {
			continue
		}
		// Where a string ends depends on a setting, which rarely matters.
		if other := Describe(true, queries...); other.Kind != st.Kind || st.Scans == NoScan && other.Scans != NoScan {
			conforming, err := conn.Query(st.ctx, "SHOW standard_conforming_strings")
			if err != nil {
				return err
			} else if conforming != "on" {
				st.Text = other
			}
		}
		break
	}
	if st.Kind == TextEscape {
		return fmt.Errorf("treaty: in the global transaction %s, PREPARE TRANSACTION, or transaction control in a text or batch of several statements, "+
			"would let writes escape; send BEGIN, COMMIT and savepoints by themselves", st.scope.XID)
	}
	return nil
}

// learnStatus asks whether a local transaction is open, after statements that leave it in doubt.
func (d *Direct) learnStatus(ctx context.Context, conn Conn) error {
	switch err := conn.Exec(ctx, "SAVEPOINT treaty_probe; RELEASE treaty_probe"); {
	case err == nil || SQLState(err) == "25P02":
		d.setStatus(Open)
	case SQLState(err) == "25P01":
		d.setStatus(Idle)
	default:
		return err
	}
	return nil
}

func (d *Direct) isStrict(ctx context.Context, conn Conn) (bool, error) {
	if d.strict != "" {
		return d.strict == "on", nil
	}
	strict, err := conn.Query(ctx, "SELECT coalesce(nullif(pg_catalog.current_setting('treaty.strict', true), '')::boolean, treaty_at.is_enforced())::text")
	err = d.noteUninstall(err)
	if strict == "true" {
		d.strict = "on"
	} else if err == nil && d.status == Idle { // otherwise the value may be local
		d.strict = "off"
	}
	return strict == "true", err
}

// mark tells a strict role's open local transaction whether its next statement is deliberately outside.
func (d *Direct) mark(ctx context.Context, conn Conn, outside bool) (err error) {
	l, mark := &d.local, "on"
	if outside {
		if outside, err = d.isStrict(ctx, conn); err != nil {
			return err
		}
	}
	if outside {
		mark = "off"
	}
	if mark != l.mark && (outside || l.mark != "") {
		if err = conn.Exec(ctx, "SET LOCAL treaty.strict = "+mark+l.scope.nameEnclosing()); err == nil {
			l.mark = mark
		}
	}
	return err
}

func (st *Statement) countInFlight() (err error) {
	if st.Writes {
		st.inFlight, err = st.scope.StartWrite("a write is still in flight")
	} else if st.MayWrite {
		// After the block's end it may still read.
		st.inFlight, _ = st.scope.Start("a statement that may write is still in flight")
	}
	return err
}

func (st *Statement) wrap(conn Conn) error {
	d := st.direct
	st.Wrapped, st.Watched, d.status = true, true, Open
	st.Waits, st.awaitsLocks, st.probesAgain, st.Gate = false, false, false, "" // a repeat may have the hook
	d.local.adopt(st.ctx, st.scope)
	begin := "BEGIN"
	if st.marks {
		begin += "; SET LOCAL treaty.strict = off" + st.scope.nameEnclosing()
	}
	if d.local.guards = st.guarded && !st.ByKey; st.scope.XID == "" && !d.local.guards {
		return conn.Exec(st.ctx, begin)
	}
	return d.join(st.ctx, conn, begin+"; ", st.scope)
}

// join joins the scope's global transaction, or calls enter_outside() if it has none.
func (d *Direct) join(ctx context.Context, conn Conn, begin string, s *Scope) error {
	if err := d.learnReads(ctx, conn); err != nil {
		return d.noteUninstall(err)
	} else if s.XID == "" {
		entry := s.entry()
		hooked, err := count(ctx, conn, begin+"SELECT WHERE "+entry)
		if err == nil {
			d.local.entry, d.local.rejoin, d.local.hooked = entry, false, hooked == 1
		}
		return d.noteUninstall(err)
	} else if d.probes == "on" {
		begin += "SET LOCAL treaty.probes = on; "
	}
	begin += "SET LOCAL treaty.inherits = on; "
	calls := "pg_catalog.set_config('treaty.deadlocks', 'full', true), treaty_at.join('" + s.XID + "', seal => true)"
	if s.Queues.Load() {
		calls += ", pg_catalog.set_config('treaty.queue', 'on', true)"
	}
	calls += ", pg_catalog.set_config('treaty.keeps', 'on', true)"
	// Of several statements, database/sql may give only the last one's count. OFFSET keeps the test after the join.
	hooked, err := count(ctx, conn, begin+"SELECT FROM (SELECT "+calls+
		", pg_catalog.current_setting('treaty.hooked', true) AS hooked OFFSET 0) joined WHERE hooked = '"+s.XID+"'")
	if err == nil {
		d.local.joined, d.local.rejoin, d.local.hooked = true, false, hooked == 1
	} else if SQLState(err) == "0A000" {
		d.probes = "" // treaty.reads may be new
	}
	return d.noteUninstall(err)
}

// count returns the number of rows of the text's last statement, or 0 unless conn is a Counter.
func count(ctx context.Context, conn Conn, sql string) (int64, error) {
	if counter, ok := conn.(Counter); ok {
		return counter.Count(ctx, sql)
	}
	return 0, conn.Exec(ctx, sql)
}

// noteUninstall takes the result of a call of capture's functions. If they are gone, the pool looks for capture anew.
func (d *Direct) noteUninstall(err error) error {
	if state := SQLState(err); state != "3F000" && state != "42883" {
		return err
	}
	d.target.direct.Store(false)
	return fmt.Errorf(noCapture, err)
}

// prepareCommit seals the local transaction, and registers its branch if it has written.
func (d *Direct) prepareCommit(ctx context.Context, conn Conn) (err error) {
	l, body := &d.local, ""
	if l.refusal != nil {
		return l.refusal
	}
	if l.rejoin && d.status != Failed {
		err = d.join(ctx, conn, "", l.scope)
	}
	if err == nil && d.status != Failed {
		sent := time.Now()
		body, err = conn.Query(ctx, "SELECT treaty_at.seal('"+l.scope.XID+"')")
		l.savepoints = savepoints{} // a deferred constraint's error ends them all
		err = d.awaitCauses(ctx, conn, nil, sent, err)
	}
	if d.status == Failed || SQLState(err) == "25P02" {
		// The COMMIT will roll back, and each driver has its own way to say so.
		l.refusal = errors.New("a local COMMIT stored nothing, because an SQL error before it was ignored")
		return nil
	} else if err != nil {
		return err
	} else if body == "" {
		l.effect.Undo()
		return nil
	} else if onlyLocks.MatchString(body) {
		l.effect.Undo()
		return l.registerLocks(ctx, conn, body)
	}
	if l.open == nil {
		if l.open, err = l.scope.Start("a local COMMIT is still in flight"); err != nil {
			return err
		}
	}
	if l.effect == nil {
		if l.effect, err = l.scope.StartEffect(ctx, l.coordinator); err != nil {
			return err
		}
	}
	client, err := orDefault(l.coordinator)
	if err == nil {
		err = client.Register(ctx, l.scope.XID, body)
	}
	l.scope.drop(err)
	return err
}

// registerLocks registers a branch that only keeps locks, which is no work. After the decision, nobody needs them.
func (l *local) registerLocks(ctx context.Context, conn Conn, body string) error {
	client, err := orDefault(l.coordinator)
	if err == nil {
		if err = client.Register(ctx, l.scope.XID, body); err != nil && client.IsDecided(err) {
			return conn.Exec(ctx, "SELECT treaty_at.drop_kept_locks()")
		}
	}
	l.scope.drop(err)
	return err
}

// Finish records the statement's result, and returns the application's. changed is false if the
// driver has counted no row. If the hook can repeat the statement and again is true, it must do
// so and call Finish once more.
func (st *Statement) Finish(conn Conn, changed, repeatable bool, err error) (again bool, _ error) {
	d := st.direct
	if d.current != st {
		return false, err
	}
	d.local.savepoints.note(st.Kind, st.queries, err)
	if st.guarded && repeatable {
		if again, err = st.restartOutside(conn, changed, err); again {
			st.sent = time.Now()
			return true, nil
		}
	}
	if err != nil && st.Watched && st.Kind == TextCommit {
		err = st.afterFailedCommit(conn, st.sent, err)
	} else if err != nil && st.Watched {
		err = d.awaitCauses(st.ctx, conn, st, st.sent, err)
	} else if err == nil && st.Waits {
		if again, err = st.waitForHolders(conn, changed, repeatable); again {
			st.sent = time.Now()
			return true, nil
		}
	}
	err = st.endNoWait(conn, err)
	st.ExplainCancel(err)
	if st.scope.XID == "" && d.strict == "off" && SQLState(err) == "0A000" {
		d.strict = "" // the role may have become strict
	}
	if st.Wrapped {
		err = st.commit(conn, err)
		if repeatable && st.awaitRepeat(err) {
			if err = st.startWrapped(conn); err == nil {
				st.sent = time.Now()
				return true, nil
			} else if st.Wrapped {
				conn.Rollback()
				d.end(err, true)
			}
		}
	} else {
		err = st.record(conn, changed, err)
	}
	d.current = nil
	st.scope.NoteError(err)
	st.inFlight.Finish(err)
	return false, err
}

// commit ends a wrapped statement's local transaction.
func (st *Statement) commit(conn Conn, err error) error {
	d, l := st.direct, &st.direct.local
	if err == nil && l.joined {
		err = d.prepareCommit(st.ctx, conn)
		st.ExplainCancel(err)
	}
	if err == nil {
		err = l.refusal
	}
	if err == nil {
		err = st.ctx.Err() // afterwards the outcome would be unknown
	}
	if err != nil {
		conn.Rollback()
		d.end(err, true)
		return err
	}
	sent := time.Now()
	if err = conn.Exec(st.ctx, "COMMIT"); err != nil && st.guarded {
		err = st.afterFailedCommit(conn, sent, err)
	}
	if state := SQLState(err); err != nil && !strings.HasPrefix(state, "40") && !strings.HasPrefix(state, "23") && state != "0A000" {
		conn.Rollback()
		// The cause is not wrapped, because database/sql would repeat the statement after a driver.ErrBadConn.
		if err = fmt.Errorf("treaty: the outcome of the statement's local COMMIT is unknown: %v", err); l.open != nil {
			l.effect = nil // end must not undo it
			st.Lose(err)
		}
	}
	d.end(err, true)
	return err
}

// awaitRepeat reports whether a wrapped statement is to run again, after the backoff.
func (st *Statement) awaitRepeat(err error) bool {
	if err == nil || st.scope.XID == "" || pgField(err, "Hint") != repeatHint {
		return false
	}
	if st.scope.Queues.Load() && rowOf(err) != "" {
		return false // a repeat would keep the connection
	}
	if st.backoff = min(2*st.backoff, repeatBackoffMax); st.backoff == 0 {
		st.backoff, st.deadline = repeatBackoffFirst, time.Now().Add(repeatTime)
	}
	if time.Until(st.deadline) < st.backoff {
		return false
	}
	select {
	case <-time.After(st.backoff):
		return true
	case <-st.ctx.Done():
		return false
	}
}

// record follows the application's own local transaction.
func (st *Statement) record(conn Conn, changed bool, err error) error {
	d, l := st.direct, &st.direct.local
	switch {
	case st.Kind == TextCommit || st.Kind == TextRollback:
		if err != nil && conn.Status() != Idle {
			conn.Rollback() // it may be sealed and registered, and must take no more statements
		}
		next := local{scope: l.scope, coordinator: l.coordinator}
		if st.Kind == TextCommit && l.refusal != nil {
			d.end(l.refusal, false)
		} else if st.Kind == TextRollback && err == nil {
			d.end(errors.New("a local transaction was rolled back"), true)
		} else {
			d.end(err, false)
		}
		if err == nil && st.Chains {
			d.local, d.status = next, Open
		}
	case st.Kind == TextBegin && err == nil:
		d.status = Open
	case st.Kind == TextBegin && d.status == Idle:
		d.local = local{}
	case st.Kind == TextRollbackTo || st.Kind == TextEscape:
		if l.rejoin = true; l.mark != "" {
			l.mark = "?"
		}
		if st.Kind == TextEscape {
			d.status = Unknown
		}
	case err == nil && st.mayBeFirstWrite:
		err = st.noteWrite(conn, changed)
	case err == nil && d.status == Open && st.scope.XID == "":
		l.wroteOutside = l.wroteOutside || st.Writes && changed
	}
	if status := conn.Status(); status == Closed && err != nil {
		d.end(err, false)
	} else if status != Unknown {
		d.setStatus(status)
	}
	return err
}

// noteWrite makes the global transaction wait for the local one, if that has written.
func (st *Statement) noteWrite(conn Conn, changed bool) (err error) {
	l := &st.direct.local
	if !st.Writes || !changed {
		written, err := conn.Query(st.ctx, "SELECT treaty_at.has_written()::text")
		if err != nil {
			l.refusal = err
		}
		if written != "true" {
			return err
		}
	}
	if l.open, err = l.scope.Start("a local transaction that has written is still open"); err == nil && l.scope.Execution != nil {
		l.effect, err = l.scope.StartEffect(st.ctx, l.coordinator)
	} else if err == nil && l.scope.Kind != Block {
		err = l.announce(st.ctx)
		l.scope.drop(err)
	}
	if err != nil {
		l.refusal = err
	}
	return err
}

func (l *local) announce(ctx context.Context) error {
	client, err := orDefault(l.coordinator)
	if err != nil {
		return err
	}
	var key [16]byte
	rand.Read(key[:]) // it never fails
	// Even a request that fails may have opened the work, which then needs an end.
	l.coordinator, l.key = client, hex.EncodeToString(key[:])
	return client.OpenWork(ctx, l.scope.XID, l.key)
}

// end records the end of the local transaction. err is nil after a commit. Otherwise the global
// transaction can commit only if this one has not written, or was withdrawn: rolled back with
// the application's knowledge.
func (d *Direct) end(err error, withdrawn bool) {
	l := d.local
	d.local, d.status = local{}, Idle
	switch {
	case err != nil && !withdrawn && l.open != nil:
		l.fail(err)
	case l.effect != nil && err != nil:
		l.effect.Undo()
	case l.key != "" && err != nil:
		l.coordinator.EndWork(l.scope.XID, l.key, "rolled_back")
	case l.key != "":
		l.coordinator.EndWork(l.scope.XID, l.key, "committed")
	}
	l.open.Finish(err)
}

// fail keeps the global transaction from committing.
func (l *local) fail(err error) {
	if l.scope.Lose(err); l.scope.Kind != Block && l.key == "" {
		// The application's context may be the cause.
		ctx, cancel := context.WithTimeout(context.Background(), RollbackTimeout)
		defer cancel()
		_ = l.announce(ctx)
	}
	if l.key != "" {
		l.coordinator.EndWork(l.scope.XID, l.key, "failed")
	}
}

// Lose keeps the global transaction from committing after a failure that the application
// may overlook, because it has had rows of the statement, or cannot judge.
func (st *Statement) Lose(err error) {
	if st.scope.XID != "" {
		var l local
		l.adopt(st.ctx, st.scope)
		l.fail(err)
	}
}

// Abandon records that the connection is closed, or that the driver has ended its local
// transaction in the middle of a statement.
func (d *Direct) Abandon(err error) {
	if d.current != nil {
		d.current.inFlight.Finish(err)
		d.current = nil
	}
	d.end(err, false)
}

// pgError is a server's error from pgx or lib/pq.
type pgError interface {
	error
	SQLState() string
}

// SQLState returns the SQLSTATE of the PostgreSQL error that err wraps, or "".
func SQLState(err error) string {
	if pg, ok := errors.AsType[pgError](err); ok {
		return pg.SQLState()
	}
	return ""
}

// pgField reads a field of an error of pgx or lib/pq, since this module imports no driver.
func pgField(err error, name string) string {
	if pg, ok := errors.AsType[pgError](err); ok {
		if v := reflect.Indirect(reflect.ValueOf(pg)); v.Kind() == reflect.Struct && v.FieldByName(name).Kind() == reflect.String {
			return v.FieldByName(name).String()
		}
	}
	return ""
}
