package scope

import "testing"

func TestDescribeSeesOnlyKeywordsThatTheServerSees(t *testing.T) {
	write, call := Text{StatesWrite: true, Writes: true, MayWrite: true, Rows: true}, Text{MayWrite: true, Rows: true}
	for query, expected := range map[string]Text{
		"":                                               {Inert: true},
		"SET x = 1; SHOW x;;":                            {Inert: true},
		"/* a */ begin read only;":                       {Inert: true, Control: Opens},
		"END WORK AND CHAIN":                             {Inert: true, Control: Commits, Chains: true},
		"COMMIT AND NO CHAIN":                            {Inert: true, Control: Commits},
		"abort":                                          {Inert: true, Control: RollsBack},
		"ROLLBACK TRANSACTION /**/ TO a":                 {Inert: true, Control: RollsBackTo},
		"RELEASE a":                                      {Inert: true, Control: Savepoint},
		"PREPARE TRANSACTION 'a'":                        {Inert: true, Control: Tangled},
		"PREPARE transaction AS SELECT 1":                {},
		"COMMIT PREPARED 'a'":                            {},
		"SELECT 1 -- \r; COMMIT":                         {Control: Tangled},
		`SELECT '\'; COMMIT; --'`:                        {Control: Tangled},
		`SELECT type'\'; COMMIT; --'`:                    {Control: Tangled},
		"SELECT 1 AS a$b$; COMMIT; -- $b$":               {Control: Tangled},
		"SELECT $1; COMMIT; -- $1":                       {Control: Tangled},
		"SELECT E'a'\n'\\''; COMMIT":                     {Control: Tangled},
		`SELECT e'a''\'; COMMIT'`:                        {},
		`SELECT $a$ $$; END $a$, "a""; END"`:             {},
		"SELECT 1 /* /* */ ; END */":                     {},
		"SELECT '(' FROM t FOR UPDATE":                   {Lock: RowLock},
		"TABLE t FOR KEY SHARE; TABLE t FOR SHARE":       {Lock: KeyShare},
		"DECLARE c CURSOR FOR TABLE t FOR NO KEY UPDATE": {Lock: RowLock, CursorLock: RowLock},
		"SELECT 'open; END":                              {},
		"VACUUM (ANALYZE) t":                             {MayWrite: true},
		"(SELECT f())":                                   call,
		"DO $$ BEGIN COMMIT; END $$":                     call,
		"COPY t FROM stdin":                              {MayWrite: true, Rows: true, CopiesIn: true, StatesWrite: true},
		"WITH a AS (SELECT 1 FOR UPDATE) TABLE a":        {MayWrite: true, Rows: true, Lock: RowLock},
		"WITH a AS (DELETE FROM t) SELECT 1":             write,
		"SELECT 1; update t SET a = 1":                   write,
	} {
		if got := Describe(false, query); got != expected {
			t.Errorf("%q: got %+v, expected %+v", query, got, expected)
		}
	}
	if Describe(false, "SELECT 1 --", "COMMIT").Control != Tangled || Describe(true, `SELECT '\''; COMMIT`).Control != Tangled {
		t.Error("a COMMIT in a batch, or after a backslash, was missed")
	}
}
