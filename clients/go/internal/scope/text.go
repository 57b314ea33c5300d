package scope

import (
	"regexp"
	"strings"
)

// TextKind is a PostgreSQL text's effect on its local transaction. clients/README.md defines the terms.
type TextKind int

// The kinds after TextQuery are transaction control.
const (
	TextPassive TextKind = iota // no statement can write, and some may have to precede the snapshot
	TextQuery
	TextBegin
	TextCommit
	TextRollback
	TextSavepoint
	TextRelease
	TextRollbackTo
	TextEscape // PREPARE TRANSACTION, or transaction control among several statements
)

// Lock describes the locking clauses of a text. A higher value needs a wider wait.
type Lock int

const (
	NoLock   Lock = iota
	RowLock       // FOR UPDATE, FOR NO KEY UPDATE, FOR SHARE, or an EXECUTE, which may have one
	KeyShare      // a foreign key's check takes this lock too, so the wait ignores it unless told
)

func (l *Lock) raise(other Lock) {
	if other > *l {
		*l = other
	}
}

// Scan says how a session finds the rows that a text reads.
type Scan int

const (
	NoScan      Scan = iota
	ScansPlan        // EXPLAIN accepts the text
	ScansTables      // it does not, or would run a second statement
	ScansCode        // capture finds the tables in the text of a CALL or DO
)

const gap = `(?:\s|--.*|/\*(?s:.*?)\*/)+`

// lockingClause finds the clauses in the body of a DO, which is a string to the lexer.
var lockingClause = regexp.MustCompile(`(?i)\bFOR` + gap + `(?:(KEY` + gap + `)?SHARE|(?:NO` + gap + `KEY` + gap + `)?UPDATE)\b`)

// Text describes the PostgreSQL statements of one call.
type Text struct {
	Kind        TextKind
	Chains      bool // a COMMIT or ROLLBACK begins the next local transaction
	Writes      bool // one has the keyword of a write
	MayWrite    bool // one has that keyword, or can call a function
	ChangesRows bool // one that may write is neither DDL nor a command that cannot run in a transaction
	CopiesIn    bool // one is COPY FROM STDIN
	// StatesWrite is true if the keywords of one say that it writes, also as MySQL's SQL.
	StatesWrite bool

	AccessesRows  bool // one reads or writes rows, and is neither DDL nor maintenance
	WritesOrLocks bool // such a one is a write, a CALL, a DO or a COPY FROM, or has a Lock
	SingleChange  bool // it is one UPDATE or DELETE, without WITH
	Returns       bool // one has a RETURNING clause

	Scans      Scan
	Lock       Lock
	CursorLock Lock // of the cursors that it declares, which lock rows as they are read
	Fetches    bool // one is FETCH or MOVE
	LocksTable bool // one is LOCK
	NoWait     bool // a locking clause has NOWAIT
}

// Describe classifies the SQL of a call or a batch. backslashes is true if standard_conforming_strings is off.
func Describe(backslashes bool, queries ...string) Text {
	t, statements := Text{}, 0
	startsEmpty := false
	for _, query := range queries {
		for l := (lexer{rest: query, backslashes: backslashes}); l.rest != ""; {
			if t.add(&l) {
				statements++
			} else if statements == 0 {
				startsEmpty = true
			}
		}
	}
	if t.Scans != NoScan && (statements > 1 || startsEmpty) {
		t.Scans = ScansTables
	}
	t.SingleChange = t.SingleChange && statements == 1
	if statements > 1 && t.Kind > TextQuery {
		t.Kind = TextEscape
	}
	return t
}

func oneOf(token string, keywords ...string) bool {
	for _, keyword := range keywords {
		if len(token) == len(keyword) && strings.EqualFold(token, keyword) {
			return true
		}
	}
	return false
}

func (t *Text) addQuery() {
	if t.Kind == TextPassive {
		t.Kind = TextQuery
	}
}

// add reads a statement, and reports whether it has any token.
func (t *Text) add(l *lexer) bool {
	var head [3]string
	var words int
	var previous string
	var parenthesis, writes, chains, stdin, to, selects bool
	var lock Lock
	source, sinceFor := l.rest, -1 // sinceFor counts the words NO and KEY after a FOR
	for token := l.next(); token != "" && token != ";"; previous, token = token, l.next() {
		switch {
		case oneOf(token, "FOR"):
			sinceFor = 0
		case sinceFor >= 0 && oneOf(token, "NO", "KEY"):
			sinceFor++
		case sinceFor > 0 && oneOf(token, "SHARE"):
			lock, sinceFor = KeyShare, -1
		case sinceFor >= 0 && oneOf(token, "UPDATE", "SHARE"):
			lock.raise(RowLock)
			fallthrough
		default:
			sinceFor = -1
		}
		if token == "(" {
			parenthesis = true
			continue
		}
		if words == 0 || (previous == "(" || previous == ")") && oneOf(head[0], "WITH") {
			writes = writes || oneOf(token, "INSERT", "UPDATE", "DELETE", "MERGE")
		}
		chains = oneOf(token, "CHAIN") && oneOf(previous, "AND")
		stdin = stdin || oneOf(token, "STDIN") && oneOf(previous, "FROM")
		selects = selects || oneOf(token, "SELECT", "TABLE")
		to = to || oneOf(token, "TO")
		t.Returns = t.Returns || oneOf(token, "RETURNING") && previous != "."
		if oneOf(token, "NOWAIT") && (lock != NoLock || oneOf(previous, "MODE")) { // MariaDB has LOCK IN SHARE MODE
			t.NoWait = t.NoWait || !oneOf(head[0], "LOCK")
		}
		if words < len(head) {
			head[words] = token
		}
		words++
	}
	switch first := head[0]; {
	case oneOf(first, "DO"):
		for _, clause := range lockingClause.FindAllStringSubmatch(source[:len(source)-len(l.rest)], -1) {
			if lock.raise(RowLock); clause[1] != "" {
				lock = KeyShare
			}
		}
	case oneOf(first, "EXECUTE"):
		lock.raise(RowLock)
	case oneOf(first, "DECLARE"):
		t.CursorLock.raise(lock)
	case oneOf(first, "FETCH", "MOVE"):
		t.Fetches = true
	case oneOf(first, "LOCK"):
		t.LocksTable = true
	}
	if oneOf(head[0], "CREATE", "NOTIFY") || oneOf(head[0], "COPY") && to {
		t.Scans = ScansTables
	} else if oneOf(head[0], "CALL", "DO") {
		t.Scans = ScansCode
	} else if oneOf(head[0], "SELECT", "WITH", "VALUES", "TABLE", "UPDATE", "DELETE", "MERGE", "DECLARE", "EXECUTE") || oneOf(head[0], "INSERT") && selects {
		t.Scans = ScansPlan
	}
	t.Lock.raise(lock)
	t.StatesWrite = t.StatesWrite || writes || oneOf(head[0], "REPLACE", "CALL", "TRUNCATE") || oneOf(head[0], "COPY") && !to ||
		oneOf(head[0], "LOAD") && oneOf(head[1], "DATA")
	switch first := head[0]; {
	case words == 0:
		return false
	case oneOf(first, "COMMIT", "ROLLBACK") && oneOf(head[1], "PREPARED"):
		t.addQuery() // the server refuses it in a transaction
	case oneOf(first, "PREPARE") && oneOf(head[1], "TRANSACTION") && !oneOf(head[2], "AS"):
		t.Kind = TextEscape
	case oneOf(first, "BEGIN", "START"):
		t.Kind = TextBegin
	case oneOf(first, "COMMIT", "END"):
		t.Kind, t.Chains = TextCommit, chains
	case oneOf(first, "ROLLBACK") && (oneOf(head[1], "TO") || oneOf(head[2], "TO")):
		t.Kind = TextRollbackTo
	case oneOf(first, "ROLLBACK", "ABORT"):
		t.Kind, t.Chains = TextRollback, chains
	case oneOf(first, "RELEASE"):
		t.Kind = TextRelease
	case oneOf(first, "SAVEPOINT"):
		t.Kind = TextSavepoint
	case !oneOf(first, "SET", "SHOW", "LOCK", "RESET", "DISCARD"):
		runs := writes || oneOf(first, "CALL", "DO", "EXECUTE", "COPY", "FETCH", "MOVE", "TRUNCATE") ||
			oneOf(first, "EXPLAIN") && oneOf(head[1], "ANALYZE", "ANALYSE")
		t.addQuery()
		t.Writes = t.Writes || writes
		t.MayWrite = t.MayWrite || runs || parenthesis
		accesses := runs || oneOf(first, "SELECT", "WITH", "VALUES", "TABLE", "DECLARE", "EXPLAIN")
		t.ChangesRows = t.ChangesRows || runs || parenthesis && accesses
		t.AccessesRows = t.AccessesRows || accesses
		t.WritesOrLocks = t.WritesOrLocks || writes || oneOf(first, "CALL", "DO") || oneOf(first, "COPY") && !to || accesses && lock != NoLock
		t.SingleChange = oneOf(first, "UPDATE", "DELETE")
		t.CopiesIn = t.CopiesIn || stdin && oneOf(first, "COPY")
	}
	return true
}

// lexer splits PostgreSQL's SQL into words and single characters. It skips
// comments, and gives only the first character of whatever is quoted.
type lexer struct {
	rest        string
	backslashes bool
	escaped     bool // the last token is or starts an E-string, which a further string continues
}

// next returns "" at the end.
func (l *lexer) next() string {
	for l.rest != "" {
		s, escaped := l.rest, l.escaped
		switch {
		case s[0] <= ' ':
			l.rest = s[1:]
			continue
		case strings.HasPrefix(s, "--"):
			if l.rest = ""; strings.ContainsAny(s, "\r\n") {
				l.rest = s[strings.IndexAny(s, "\r\n"):]
			}
			continue
		case strings.HasPrefix(s, "/*"):
			l.rest = afterComment(s)
			continue
		}
		l.rest, l.escaped = s[1:], false
		switch {
		case s[0] == '\'':
			l.rest, l.escaped = afterQuote(s, escaped || l.backslashes), escaped
		case s[0] == '"':
			l.rest = afterQuote(s, false)
		case s[0] == '$':
			if n := 1 + nameLength(s[1:], false); n < len(s) && s[n] == '$' {
				_, l.rest, _ = strings.Cut(s[n+1:], s[:n+1])
			}
		default:
			if n := nameLength(s, true); n > 0 {
				l.rest, l.escaped = s[n:], oneOf(s[:n], "E") && strings.HasPrefix(s[n:], "'")
				return s[:n]
			}
		}
		return s[:1]
	}
	return ""
}

func nameLength(s string, dollars bool) int {
	for i := 0; i < len(s); i++ {
		c := s[i]
		letter := c|0x20 >= 'a' && c|0x20 <= 'z' || c == '_' || c >= 0x80
		if !letter && (i == 0 || !(c >= '0' && c <= '9' || c == '$' && dollars)) {
			return i
		}
	}
	return len(s)
}

// afterQuote takes a doubled quote for the end of one token and the start of the next.
func afterQuote(s string, backslashes bool) string {
	for i := 1; i < len(s); i++ {
		if s[i] == s[0] {
			return s[i+1:]
		} else if s[i] == '\\' && backslashes {
			i++
		}
	}
	return ""
}

func afterComment(s string) string {
	for i, depth := 2, 1; i+1 < len(s); i++ {
		switch s[i : i+2] {
		case "/*":
			depth, i = depth+1, i+1
		case "*/":
			if depth, i = depth-1, i+1; depth == 0 {
				return s[i+1:]
			}
		}
	}
	return ""
}
