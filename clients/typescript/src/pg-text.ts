// Classifies a text of PostgreSQL's SQL by the first words of its statements. It is a lexer, and no parser.
// clients/README.md defines the terms.

/**
 * - `passive` takes no snapshot and writes no row.
 * - `escape` has several statements with transaction control among them, or is PREPARE TRANSACTION.
 * - `query` is every text without another kind.
 */
export type Kind =
	'begin' | 'commit' | 'rollback' | 'rollback_to' | 'savepoint' | 'release' | 'passive' | 'escape' | 'query';

/** A text's locking clauses. A foreign key's check takes the lock `KEY_SHARE` too, so the wait ignores that one unless told. */
export const Lock = { NONE: 0, ROWS: 1, KEY_SHARE: 2 } as const;

export interface Text {
	kind: Kind;
	/** COMMIT or ROLLBACK has AND CHAIN. */
	chains: boolean;
	/** It begins a transaction, and does not end it. */
	opens: boolean;
	/** It has an INSERT, UPDATE, DELETE or MERGE. */
	writes: boolean;
	/** It starts with a verb that writes or runs code, or has a parenthesis and so may call a function. */
	mayWrite: boolean;
	/** It may write, and has a statement that is neither DDL nor maintenance, so it can run in a transaction block. */
	changesRows: boolean;
	/** It has a statement that reads or writes rows, and is neither DDL nor maintenance. */
	accessesRows: boolean;
	/** Such a statement is a write, a CALL, a DO or a COPY FROM, or has a lock. */
	writesOrLocks: boolean;
	/** It is one UPDATE or DELETE, without WITH. */
	isSingleChange: boolean;
	/** The highest `Lock` of its statements. An EXECUTE may have a locking clause. */
	lock: number;
	/** The same for the cursors that it declares, which lock rows as they are read. */
	cursorLock: number;
	/** A locking clause has NOWAIT. */
	nowait: boolean;
	locksTable: boolean;
	/** It has a FETCH or MOVE. */
	fetches: boolean;
	/** Its keywords say that it writes, also as MySQL's SQL. */
	statesWrite: boolean;
}

interface Statement {
	/** The first words, in upper case, each followed by a space. */
	head: string;
	hasParenthesis: boolean;
	/** The words since the last FOR, while they may become a locking clause. */
	clause: string;
	/** It has a data-modifying statement next to a parenthesis, as in a WITH. */
	hasInnerWrite: boolean;
	hasTo: boolean;
	/** It has the word SELECT or TABLE. */
	selects: boolean;
	/** It has a FROM, or calls a function that may read a table. */
	hasSource: boolean;
	lock: number;
	nowait: boolean;
}

const HEAD_MAX = 40;
const TOKEN =
	/--[^\n\r]*|\/\*|[eE]?'|"[^"]*"|\$(?:[A-Za-z_\x80-\uffff][\w\x80-\uffff]*)?\$|[A-Za-z_\x80-\uffff][\w$\x80-\uffff]*|[;()]/g;
/** Two strings with a line break between them are one, and the second keeps the escapes of the first. */
const CONTINUATION = /[ \t\f]*(?:--[^\n\r]*)?[\n\r](?:\s|--[^\n\r]*[\n\r])*'/y;

const GAP = String.raw`(?:\s|--[^\n\r]*[\n\r]|/\*(?:[^*]|\*(?!/))*\*/)+`;
/** The body of a DO is a string, and still has its comments. */
const LOCKING_CLAUSE = new RegExp(String.raw`\bFOR${GAP}(?:(KEY${GAP})?SHARE|(?:NO${GAP}KEY${GAP})?UPDATE)\b`, 'gi');

const CONTROL = /^(?:BEGIN|START|COMMIT|END|ROLLBACK|ABORT|SAVEPOINT|RELEASE|PREPARE TRANSACTION(?! AS )) /;
const WRITES = /^(?:INSERT|UPDATE|DELETE|MERGE) /;
const RUNS = /^(?:INSERT|UPDATE|DELETE|MERGE|TRUNCATE|CALL|DO|EXECUTE|COPY|FETCH|MOVE|EXPLAIN ANALY[SZ]E) /;
const STATED_WRITE = /^(?:INSERT|UPDATE|DELETE|MERGE|REPLACE|CALL|TRUNCATE|LOAD DATA) /;
const READS = /^(?:SELECT|WITH|VALUES|TABLE|DECLARE|EXPLAIN) /;
const SCANS = /^(?:SELECT|WITH|VALUES|TABLE|UPDATE|DELETE|MERGE|DECLARE|EXECUTE) /;
/** The functions with which pools and ORMs test or set up a connection. */
const TABLELESS_CALL = /^(?:(?:pg_|current_).*|select|cast|now|version|database|set_config)$/i;
const KINDS: [RegExp, Kind][] = [
	[/^(?:COMMIT|ROLLBACK) PREPARED /, 'query'],
	[/^(?:BEGIN|START) /, 'begin'],
	[/^(?:COMMIT|END) /, 'commit'],
	[/^ROLLBACK (?:WORK |TRANSACTION )?TO /, 'rollback_to'],
	[/^(?:ROLLBACK|ABORT) /, 'rollback'],
	[/^SAVEPOINT /, 'savepoint'],
	[/^RELEASE /, 'release'],
	[/^PREPARE TRANSACTION (?!AS )/, 'escape'],
];

function endOfString(sql: string, start: number, escapes: boolean): number {
	for (let i = start; i < sql.length; i++) {
		if (escapes && sql[i] === '\\') i++;
		else if (sql[i] !== "'") continue;
		else if (sql[i + 1] === "'") i++;
		else {
			CONTINUATION.lastIndex = i + 1;
			if (!CONTINUATION.test(sql)) return i + 1;
			i = CONTINUATION.lastIndex - 1;
		}
	}
	return sql.length;
}

function endOfComment(sql: string, start: number): number {
	const delimiter = /\/\*|\*\//g;
	delimiter.lastIndex = start;
	for (let depth = 1, match; (match = delimiter.exec(sql));) {
		depth += match[0] === '/*' ? 1 : -1;
		if (depth === 0) return delimiter.lastIndex;
	}
	return sql.length;
}

function lockOf(words: string): number {
	return [...words.matchAll(LOCKING_CLAUSE)].reduce<number>(
		(lock, [, key]) => Math.max(lock, key ? Lock.KEY_SHARE : Lock.ROWS),
		Lock.NONE,
	);
}

function addWord(statement: Statement, word: string, sql: string): void {
	if (statement.head === '') statement.lock = word === 'DO' ? lockOf(sql) : word === 'EXECUTE' ? Lock.ROWS : Lock.NONE;
	if (statement.head.length < HEAD_MAX) statement.head += `${word} `;
	statement.hasTo ||= word === 'TO';
	statement.selects ||= word === 'SELECT' || word === 'TABLE';
	if (word === 'FOR') {
		statement.clause = word;
	} else if (statement.clause) {
		statement.clause += ` ${word}`;
		statement.lock = Math.max(statement.lock, lockOf(statement.clause));
		if (word !== 'NO' && word !== 'KEY') statement.clause = '';
	}
}

function split(sql: string, backslashEscapes: boolean): Statement[] {
	const empty = (): Statement => ({
		head: '',
		hasParenthesis: false,
		clause: '',
		hasInnerWrite: false,
		hasTo: false,
		selects: false,
		hasSource: false,
		lock: Lock.NONE,
		nowait: false,
	});
	let last = empty();
	const statements = [last];
	TOKEN.lastIndex = 0;
	for (let match, previous = ''; (match = TOKEN.exec(sql));) {
		const [token, next] = [match[0], TOKEN.lastIndex];
		if (token.startsWith('--')) continue;
		last.hasInnerWrite ||=
			(previous === '(' || previous === ')') && /^(?:INSERT|UPDATE|DELETE|MERGE)$/i.test(token) && sql[next] !== '(';
		last.hasSource ||=
			token === '(' ? !TABLELESS_CALL.test(previous) : /^FROM$/i.test(previous) && !/^DUAL$/i.test(token);
		// MariaDB has LOCK IN SHARE MODE.
		last.nowait ||= /^NOWAIT$/i.test(token) && (last.lock !== Lock.NONE || /^MODE$/i.test(previous));
		if (token !== '/*') previous = token;
		if (token === ')' || token.startsWith('"')) continue;
		if (token === ';') statements.push((last = empty()));
		else if (token === '(') last.hasParenthesis = true;
		else if (token === '/*') TOKEN.lastIndex = endOfComment(sql, next);
		else if (token.endsWith("'")) TOKEN.lastIndex = endOfString(sql, next, backslashEscapes || token !== "'");
		else if (token.startsWith('$')) {
			const end = sql.indexOf(token, next);
			TOKEN.lastIndex = end < 0 ? sql.length : end + token.length;
		} else addWord(last, token.toUpperCase(), sql);
	}
	return statements;
}

/** Says how a session finds the rows that a text reads. */
export function scansOf(sql: string): 'plan' | 'code' | 'tables' | 'none' {
	const hasPlan = ({ head, selects }: Statement) => SCANS.test(head) || (head.startsWith('INSERT ') && selects);
	// Whether a backslash escapes depends on the session, and EXPLAIN would run a second statement.
	const readings = [split(sql, false), ...(sql.includes('\\') ? [split(sql, true)] : [])];
	const isOnly = (fits: (one: Statement) => boolean) =>
		readings.every(([first, ...rest]) => fits(first!) && rest.every(({ head }) => head === ''));
	const runsCode = ({ head }: Statement) => /^(?:CALL|DO) /.test(head);
	if (isOnly(hasPlan)) return 'plan';
	if (isOnly(runsCode)) return 'code';
	const copies = ({ head, hasTo }: Statement) =>
		/^(?:CREATE|NOTIFY) /.test(head) || (head.startsWith('COPY ') && hasTo);
	return readings.flat().some((one) => hasPlan(one) || runsCode(one) || copies(one)) ? 'tables' : 'none';
}

/** Tells whether a text names a table, or calls a function that may read one. */
export function readsTable(sql: string): boolean {
	if (scansOf(sql) === 'none') return false;
	// MySQL's strings and comments can hide the rest of the text from the lexer.
	return (
		/[\\#]/.test(sql) ||
		split(sql, false).some(({ head, hasSource }) => hasSource || /\b(?:TABLE|EXECUTE|COPY) /.test(head))
	);
}

/** `backslashEscapes` reads plain strings as a session with `standard_conforming_strings = off` does. */
export function classify(sql: string, backslashEscapes = false): Text {
	const statements = split(sql, backslashEscapes).filter(({ head }) => head !== '');
	const first = statements[0]?.head ?? '';
	let kind = KINDS.find(([pattern]) => pattern.test(first))?.[1] ?? 'query';
	if (statements.length > 1 && statements.some(({ head }) => CONTROL.test(head))) kind = 'escape';
	else if (statements.every(({ head }) => /^(?:SET|SHOW|LOCK|RESET|DISCARD) /.test(head))) kind = 'passive';
	const writers =
		kind === 'query' ? statements.filter(({ head, hasParenthesis }) => hasParenthesis || RUNS.test(head)) : [];
	const last =
		statements
			.filter(({ head }) => CONTROL.test(head) && !/^(?:SAVEPOINT|RELEASE|ROLLBACK (?:\w+ )?TO) /.test(head))
			.at(-1)?.head ?? '';
	const accesses = kind === 'query' ? statements.filter(({ head }) => RUNS.test(head) || READS.test(head)) : [];
	const writes = statements.some(
		({ head, hasInnerWrite }) => WRITES.test(head) || (head.startsWith('WITH ') && hasInnerWrite),
	);
	return {
		kind,
		opens: /^(?:BEGIN|START) | AND CHAIN $/.test(last),
		chains: (kind === 'commit' || kind === 'rollback') && first.endsWith(' AND CHAIN '),
		writes,
		mayWrite: writers.length > 0,
		changesRows: writers.some(({ head }) => RUNS.test(head) || READS.test(head)),
		accessesRows: accesses.length > 0,
		writesOrLocks: accesses.some(
			({ head, hasTo, lock }) =>
				writes || lock !== Lock.NONE || /^(?:CALL|DO) /.test(head) || (head.startsWith('COPY ') && !hasTo),
		),
		isSingleChange: statements.length === 1 && /^(?:UPDATE|DELETE) /.test(first),
		lock: statements.reduce<number>((highest, { lock }) => Math.max(highest, lock), Lock.NONE),
		cursorLock: statements.reduce<number>(
			(highest, { head, lock }) => (head.startsWith('DECLARE ') ? Math.max(highest, lock) : highest),
			Lock.NONE,
		),
		nowait: statements.some(({ head, nowait }) => nowait && !head.startsWith('LOCK ')),
		locksTable: statements.some(({ head }) => head.startsWith('LOCK ')),
		fetches: statements.some(({ head }) => /^(?:FETCH|MOVE) /.test(head)),
		statesWrite: statements.some(
			({ head, hasInnerWrite, hasTo }) =>
				STATED_WRITE.test(head) || (head.startsWith('WITH ') && hasInnerWrite) || (head.startsWith('COPY ') && !hasTo),
		),
	};
}
