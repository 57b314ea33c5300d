package scope

import (
	"fmt"
	"testing"
	"time"
)

func TestTextsThatNeverRepeatDoNotDisplaceAProbe(t *testing.T) {
	var cache probeCache
	hot, probe, now := probeKey{text: "hot"}, &compiledProbe{}, time.Now()
	cache.count(hot)
	cache.store(hot, probe, now)
	for n := range 5000 {
		if cache.count(probeKey{text: fmt.Sprint(n)}); n%900 == 0 {
			if found, _ := cache.lookUp(hot, now); found != probe {
				t.Fatalf("the probe is gone after %d texts", n)
			}
		}
	}
	if len(cache.entries) != 1000 || cache.recent.Len() != 1000 {
		t.Fatalf("the cache has %d keys and %d entries", len(cache.entries), cache.recent.Len())
	}
}

func TestAProbeIsCompiledPausedAndRenewed(t *testing.T) {
	var cache probeCache
	key, start := probeKey{text: "text"}, time.Now()
	for i, step := range []struct {
		second   time.Duration
		event    string
		has, due bool
	}{
		{0, "use", false, false}, {0, "use", false, true}, {4, "use", false, false}, {5, "use", false, true},
		{5, "compile", true, false}, {5, "found", true, false}, {5, "found", true, false}, {64, "clear", true, false},
		{65, "found", true, true}, {65, "found", true, false}, {66, "found", false, false}, {71, "use", false, true},
		{71, "compile", true, false}, {72, "outdated", false, false}, {76, "use", false, false}, {77, "use", false, true},
	} {
		now := start.Add(step.second * time.Second)
		switch step.event {
		case "use":
			cache.count(key)
		case "compile":
			cache.store(key, &compiledProbe{}, now)
		default:
			cache.noteAnswer(key, step.event, now)
		}
		if probe, due := cache.lookUp(key, now); (probe != nil) != step.has || due != step.due {
			t.Fatalf("step %d: got %v and %v", i, probe, due)
		}
	}
}

func TestStatementsThatMayChangeTheSession(t *testing.T) {
	for query, expected := range map[string]bool{
		`INSERT INTO t VALUES (pg_catalog.SET_CONFIG('a.b', $1, true))`: true,
		`UPDATE pg_settings SET setting = $1 WHERE name = $2`:           true,
		`SELECT * FROM app."Enter" ($1)`:                                true,
		`SELECT 1 INTO TEMP t`:                                          true,
		`INSERT INTO t VALUES (1); SET ROLE a`:                          true,
		`EXECUTE p`:                                                     true,
		`INSERT INTO t (a) VALUES ($1) ON CONFLICT (a) DO NOTHING;`:     false,
		`(SELECT count(*), 'f(' FROM t WHERE (a) IN (1 + (2)))`:         false,
	} {
		if mayChangeSession(Describe(false, query), query) != expected {
			t.Errorf("%s: expected %v", query, expected)
		}
	}
}

func TestAFormatHasOnlyThePlaceholdersOutsideStringsAndComments(t *testing.T) {
	query := `SELECT a$1, '$1', $$ $2 $$ FROM t WHERE ($1 IS NULL OR n = $1) AND s LIKE 'a%' AND m =$12 -- $3`
	want := `SELECT a$1, '$1', $$ $2 $$ FROM t WHERE ( %1$L  IS NULL OR n =  %1$L ) AND s LIKE 'a%%' AND m = %12$L  -- $3`
	if got := asFormat(query); got != want {
		t.Errorf("got %s", got)
	}
}
