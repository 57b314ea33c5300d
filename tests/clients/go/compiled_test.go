package main

// Compiled probes, with each driver's ways to send a value.

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"math/big"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/lib/pq"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

// migrate runs DDL, and then the agent's round without which no probe is compiled.
func migrate(t *testing.T, ddl string) {
	admin := direct(t, captured)
	defer admin.Close()
	must(admin.Exec("SET ROLE shop; " + ddl + "; RESET ROLE"))
	must(admin.Exec("SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0), treaty_at.list_uncovered()"))
}

// tap records what a driver sends.
type tap struct {
	mutex  sync.Mutex
	sent   []byte
	before func(request []byte)
}

type tappedConn struct {
	net.Conn
	*tap
}

func (c tappedConn) Write(p []byte) (int, error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.sent = append(c.sent, p...); c.before != nil {
		c.before(p)
	}
	return c.Conn.Write(p)
}

func (p *tap) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	return tappedConn{conn, p}, err
}

func (p *tap) DialTimeout(network, address string, _ time.Duration) (net.Conn, error) {
	return p.Dial(network, address)
}

func (p *tap) configure(config *pgx.ConnConfig) {
	config.DialFunc = func(_ context.Context, network, address string) (net.Conn, error) { return p.Dial(network, address) }
}

// tapped is one connection of a driver. Its queries return one number.
type tapped struct {
	*tap
	name  string
	types *pgtype.Map // nil for lib/pq
	query func(ctx context.Context, query string, args ...any) pgx.Row
}

// read returns the number or "conflict", and whether a compiled probe or its gate has sufficed.
func (d tapped) read(ctx context.Context, query string, args ...any) (result string, compiled bool) {
	d.sent = nil
	var n int
	err := d.query(ctx, query, args...).Scan(&n)
	if result = fmt.Sprint(n); treaty.IsConflict(err) {
		result = "conflict"
	} else if err != nil {
		result = err.Error()
	}
	return result, !bytes.Contains(d.sent, []byte("before_read")) && !bytes.Contains(d.sent, []byte("before_statement"))
}

func (d tapped) expect(t *testing.T, ctx context.Context, expected, query string, args ...any) (compiled bool) {
	t.Helper()
	result, compiled := d.read(ctx, query, args...)
	if result != expected {
		t.Errorf("%s: %s with %v: got %s, expected %s", d.name, query, args, result, expected)
	}
	return compiled
}

// repeat reports whether a query gets its compiled probe.
func (d tapped) repeat(t *testing.T, ctx context.Context, expected, query string, args ...any) bool {
	t.Helper()
	for range 4 {
		if d.expect(t, ctx, expected, query, args...) {
			return true
		}
	}
	return false
}

var tappedDrivers = []string{"pgx cache_statement", "pgx describe_exec", "pgx simple_protocol", "stdlib cache_statement", "stdlib exec", "pq no", "pq yes"}

// openTapped takes a driver with its mode, which for lib/pq is binary_parameters.
func openTapped(t *testing.T, name, dsn string) tapped {
	d := tapped{tap: &tap{}, name: name}
	var connector driver.Connector
	switch kind, mode, _ := strings.Cut(name, " "); kind {
	case "pgx":
		conn := connect(t, dsn+"&default_query_exec_mode="+mode, d.configure)
		d.query, d.types = conn.QueryRow, conn.TypeMap()
		return d
	case "stdlib":
		config := must(pgx.ParseConfig(dsn + "&default_query_exec_mode=" + mode))
		d.configure(config)
		connector = stdlib.GetConnector(*config, stdlib.OptionAfterConnect(func(_ context.Context, conn *pgx.Conn) error {
			d.types = conn.TypeMap()
			return nil
		}))
	default:
		c := must(pq.NewConnector(dsn + "&binary_parameters=" + mode))
		c.Dialer(d.tap)
		connector = c
	}
	db := sql.OpenDB(treatysql.Wrap(connector))
	t.Cleanup(func() { db.Close() })
	must(0, db.Ping())
	d.query = func(ctx context.Context, query string, args ...any) pgx.Row {
		return db.QueryRowContext(ctx, query, args...)
	}
	return d
}

type (
	mood string
	// cents is sent as another number than its own.
	cents int
)

func (c cents) Value() (driver.Value, error) { return int64(c) * 100, nil }

func needProbes(t *testing.T) {
	if isNative {
		t.Skip("the extension's hook replaces the probes")
	}
}

// The oracle is the driver itself: a value is a rival's if it finds the row before that is held.
func TestCompiledProbesMeanWhatTheDriverSends(t *testing.T) {
	needProbes(t)
	const code, awkward = "01000000-0000-0000-0000-000000000000", `it's "é\,{NULL}`
	migrate(t, `CREATE TYPE mood AS ENUM ('glad', 'sad');
		CREATE TABLE typed (id int PRIMARY KEY, name varchar(40), code uuid, ok boolean, price numeric, ratio real,
			at timestamptz, wall timestamp, day date, raw bytea, mood mood);
		INSERT INTO typed VALUES (100, $$`+awkward+`$$, '`+code+`', true, 1.5, 0.1, '2020-01-02 23:00Z', '2020-01-02 23:00', '2020-01-02', '\x00ff', 'glad')`)
	at, east := time.Date(2020, 1, 2, 23, 0, 0, 0, time.UTC), time.FixedZone("", 2*3600)
	times := []any{at, at.In(east), at.Add(-2 * time.Hour).In(east), at.Add(900), at.Add(-100), sql.NullTime{Time: at, Valid: true}}
	id, later := 100, at.AddDate(1, 0, 0)
	cases := []struct {
		condition string
		stranger  any // must be compiled
		others    []any
	}{
		{"id = $1", 7, []any{100, &id, "100", 100.5, cents(1), nil, (*int)(nil), int64(1) << 40}},
		{"id = ANY ($1)", []int64{1, 2}, []any{[]int64{1, 100}, []int64{}, pq.Array([]int64{100})}},
		{"name = $1", "", []any{awkward, sql.NullString{String: awkward, Valid: true}, []byte(awkward), "\xff"}},
		{"name = ANY ($1)", []string{"NULL"}, []any{[]string{"", awkward}}},
		{"code = $1", pgtype.UUID{Valid: true}, []any{code, pgtype.UUID{Bytes: [16]byte{1}, Valid: true}}},
		{"$1 = code", uuid.Nil(), []any{uuid.MustParse(code), new(uuid.MustParse(code))}},
		{"ok = $1", false, []any{true}},
		{"price = $1", pgtype.Numeric{Int: big.NewInt(2), Valid: true}, []any{1.5, pgtype.Numeric{Int: big.NewInt(150), Exp: -2, Valid: true}}},
		{"ratio = $1", "2", []any{0.1, float32(0.1)}},
		{"at = $1", time.Now().In(east), times},
		{"wall = $1", later, times[:4]},
		{"day = $1", later, times[:3]},
		{"raw = $1", []byte{0}, []any{[]byte{0, 255}, `\x00ff`}},
		{"mood = $1", mood("sad"), []any{mood("glad")}},
	}
	const prefix = "SELECT count(*) FROM typed WHERE "
	for _, name := range tappedDrivers {
		d, alone := openTapped(t, name, waitingURL+impatient+"&timezone=Asia/Tokyo"), map[[2]int]string{}
		for i, c := range cases {
			for k, other := range c.others {
				alone[[2]int{i, k}], _ = d.read(background, prefix+c.condition, other)
			}
		}
		undo := hold(t, "DELETE FROM typed")
		rolledBack(t, func(ctx context.Context) {
			for i, c := range cases {
				for k, other := range c.others {
					// A clear answer also keeps the probe from pausing.
					if !d.repeat(t, ctx, "0", prefix+c.condition, c.stranger) {
						t.Errorf("%s: %s is not compiled before value %d", name, c.condition, k)
					}
					expected := alone[[2]int{i, k}]
					if expected == "1" {
						expected = "conflict"
					} else if expected != "0" && k+1 < len(c.others) {
						continue // a value that fails may pause the probe
					}
					d.expect(t, ctx, expected, prefix+c.condition, other)
				}
			}
			// As a parameter $1 is a date, but its second literal would be a timestamp.
			const twice = prefix + "day = $1 AND wall = $1"
			same(t, d.repeat(t, ctx, "0", twice, later), name != "pgx simple_protocol")
		})
		undo()
	}
}

// constantCodec sends 1 for each integer, but only in the binary format.
type constantCodec struct{ pgtype.Int4Codec }

func (c constantCodec) PlanEncode(m *pgtype.Map, oid uint32, format int16, value any) pgtype.EncodePlan {
	if format == pgx.BinaryFormatCode {
		return c
	}
	return c.Int4Codec.PlanEncode(m, oid, format, value)
}

func (constantCodec) Encode(_ any, buffer []byte) ([]byte, error) {
	return append(buffer, 0, 0, 0, 1), nil
}

func TestCompiledProbesLeaveACustomCodecAlone(t *testing.T) {
	needProbes(t)
	migrate(t, "CREATE TABLE coded (id int PRIMARY KEY); INSERT INTO coded VALUES (1)")
	defer hold(t, "DELETE FROM coded")()
	rolledBack(t, func(ctx context.Context) {
		for _, name := range []string{"pgx cache_statement", "stdlib cache_statement"} {
			const query = "SELECT count(*) FROM coded WHERE id = $1"
			d := openTapped(t, name, waitingURL+impatient)
			same(t, d.repeat(t, ctx, "0", query, 2), true)
			d.types.RegisterType(&pgtype.Type{Name: "int4", OID: pgtype.Int4OID, Codec: constantCodec{}})
			d.expect(t, ctx, "conflict", query, 2)
		}
	})
}

func TestCompiledProbesOutliveChangedTypes(t *testing.T) {
	needProbes(t)
	migrate(t, `CREATE TYPE size AS ENUM ('s', 'm'); CREATE TABLE shirt (id int PRIMARY KEY, size size, n int, at timestamp);
		INSERT INTO shirt VALUES (1, 's', 1, '2020-01-01'), (2, 'm', 2, '2021-01-01')`)
	const byTime = "SELECT count(*) FROM shirt WHERE at = $1"
	queries := []string{"SELECT id FROM shirt WHERE size = $1 AND n = $2", "UPDATE shirt SET n = n WHERE size = $1 AND n = $2 RETURNING id"}
	var drivers []tapped
	rolledBack(t, func(ctx context.Context) {
		for _, name := range tappedDrivers {
			d := openTapped(t, name, waitingURL+impatient+"&timezone=Asia/Tokyo")
			drivers = append(drivers, d)
			for _, query := range queries {
				same(t, d.repeat(t, ctx, "2", query, "m", 2), true)
			}
		}
		same(t, drivers[0].repeat(t, ctx, "0", byTime, time.Now().UTC()), true)
	})
	migrate(t, "ALTER TYPE size RENAME TO fit; ALTER TABLE shirt ALTER n TYPE numeric, ALTER at TYPE timestamptz USING at AT TIME ZONE 'Asia/Tokyo'")
	defer hold(t, "DELETE FROM shirt WHERE id = 1")()
	rolledBack(t, func(ctx context.Context) {
		drivers[0].expect(t, ctx, "0", byTime, time.Now().UTC())
		pauseEnds := time.Now().Add(5 * time.Second)
		for _, d := range drivers {
			for _, query := range queries {
				d.expect(t, ctx, "2", query, "m", 2)
				d.expect(t, ctx, "conflict", query, "s", 1)
			}
		}
		// The cached statement still takes a timestamp, although a new probe has a timestamptz.
		time.Sleep(time.Until(pauseEnds))
		drivers[0].expect(t, ctx, "conflict", byTime, time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC))
	})
}

func TestAChangedResultFailsAGatedReadOnlyOnce(t *testing.T) {
	needProbes(t)
	migrate(t, "CREATE TABLE widened (id int PRIMARY KEY, n int); INSERT INTO widened VALUES (1, 7)")
	const query = "SELECT n FROM widened WHERE id = $1"
	drivers := []tapped{openTapped(t, "pgx cache_statement", waitingURL), openTapped(t, "stdlib cache_statement", waitingURL)}
	rolledBack(t, func(ctx context.Context) {
		for _, d := range drivers {
			same(t, d.repeat(t, ctx, "7", query, 1), true)
		}
	})
	migrate(t, "ALTER TABLE widened ALTER n TYPE bigint")
	rolledBack(t, func(ctx context.Context) {
		for _, d := range drivers {
			d.read(ctx, query, 1) // fails, as it does without Treaty
			d.expect(t, ctx, "7", query, 1)
		}
	})
}

func TestCompiledProbesPassPgBouncerAndCanBeTurnedOff(t *testing.T) {
	needProbes(t)
	held, free := twoItems(t)
	defer holdItem(t, held)()
	migrate(t, "")
	rolledBack(t, func(ctx context.Context) {
		for _, name := range []string{"pgx exec", "stdlib exec", "pq yes"} {
			pooled, off := openTapped(t, name, bouncerURL+"?sslmode=disable"), openTapped(t, name, waitingURL+impatient+"&treaty.compiled_probes=off")
			for _, query := range []string{readItem, readItem + " FOR UPDATE", readItem} {
				same(t, pooled.repeat(t, ctx, "7", query, free), true)
			}
			same(t, off.repeat(t, ctx, "7", readItem, free), false)
			off.expect(t, ctx, "conflict", readItem, held)
		}
	})
}

// The rival writes just before the statement, and has rolled back before the probe that follows it.
func TestCompiledStatementsAreRepeatedWithoutWaitingForStrangers(t *testing.T) {
	needProbes(t)
	strangers, id := twoItems(t)
	defer holdItem(t, strangers)()
	migrate(t, "")
	for _, name := range []string{"pgx cache_statement", "pgx cache_describe", "pgx simple_protocol", "stdlib exec", "pq no"} {
		d := openTapped(t, name, waitingURL+impatient)
		rolledBack(t, func(ctx context.Context) {
			const ungated = "/*+ a text with a hint gets no gate */ "
			for _, query := range []string{readItem, ungated + readItem, ungated + "SELECT n / 1 FROM items WHERE id = $1"} {
				same(t, d.repeat(t, ctx, "7", query, id), true)
				var undo func()
				d.before = func(request []byte) {
					isStatement := !bytes.Contains(request, []byte("treaty_at")) || bytes.Contains(request, []byte("treaty_q"))
					if undo == nil && bytes.Contains(request, []byte("free")) && isStatement {
						undo = holdItem(t, id)
					} else if bytes.Contains(request, []byte("treaty_at.after_")) {
						d.before = nil
						undo()
					}
				}
				d.expect(t, ctx, "7", query, id)
				same(t, d.before == nil, true)
			}
		})
	}
}

// The server logs the text that pg_stat_activity shows.
func TestAWaitingProbeHasNoValueInItsText(t *testing.T) {
	admin := direct(t, captured)
	for _, name := range []string{"pgx cache_statement", "stdlib cache_statement", "pq no"} {
		held, _ := twoItems(t)
		session := rand.Text()
		d, undo, done := openTapped(t, name, waitingURL+"&application_name="+session), holdItem(t, held), make(chan error)
		go func() {
			done <- newClient().Transaction(background, name, func(ctx context.Context) error { return d.query(ctx, readItem, held).Scan(new(int)) })
		}()
		condition := "application_name = '" + session + "'"
		awaitSession(t, admin, condition+" AND wait_event = 'PgSleep'")
		text := value(admin, "SELECT query FROM pg_stat_activity WHERE "+condition)
		undo()
		must(0, <-done)
		same(t, strings.Contains(text, "held"), false)
	}
}

func TestABatchThatChangesItsSessionStillWaits(t *testing.T) {
	migrate(t, `CREATE SCHEMA acme; CREATE TABLE acme.items (id text PRIMARY KEY, n int); INSERT INTO acme.items VALUES ('a', 7);
		CREATE FUNCTION enter(text) RETURNS text LANGUAGE sql AS $$SELECT set_config('search_path', $1, true)$$`)
	conn := connect(t, waitingURL+impatient+"&default_query_exec_mode=exec")
	read := func(ctx context.Context, first, second string) (n int, err error) {
		batch := batchOf(first, "acme")
		batch.Queue(second).QueryRow(func(row pgx.Row) error { return row.Scan(&n) })
		err = conn.SendBatch(ctx, batch).Close()
		return n, err
	}
	rolledBack(t, func(ctx context.Context) {
		same(t, must(read(ctx, "SELECT set_config('app.tenant', $1, true)", "SELECT n FROM acme.items WHERE id < current_setting('app.tenant')")), 7)
		defer hold(t, "UPDATE acme.items SET n = 50")()
		for _, first := range []string{"SELECT set_config('search_path', $1, true)", "SELECT enter($1)"} {
			n, err := read(ctx, first, "SELECT n FROM items WHERE id = 'a'")
			same(t, n == 0 && treaty.IsConflict(err), true)
		}
		// After a call that may change the session, the wait covers whole tables.
		_, err := read(ctx, "SELECT set_config('search_path', $1, true)", "SELECT count(*) FROM acme.items WHERE id = 'b'")
		same(t, treaty.IsConflict(err), !isNative)
	})
}
