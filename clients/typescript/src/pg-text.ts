// Classifies a text of PostgreSQL's SQL by the first words of its statements. It is a lexer, and no parser.

/**
 * - `setting` takes no snapshot and writes no row.
 * - `script` has several statements with transaction control among them, or is PREPARE TRANSACTION.
 * - `savepoint` is SAVEPOINT or RELEASE, and `query` is everything else.
 */
export type Kind = 'begin' | 'commit' | 'rollback' | 'rollback to' | 'savepoint' | 'setting' | 'script' | 'query';

export interface Text {
	kind: Kind;
	/** COMMIT or ROLLBACK has AND CHAIN. */
	chains: boolean;
	/** It begins a transaction, and does not end it. */
	opens: boolean;
	/** It starts with a verb that writes or runs code, or has a parenthesis and so may call a function. */
	mayWrite: boolean;
	/** It may write, and has a statement that is neither DDL nor maintenance, so it can run in a transaction block. */
	mayWriteRows: boolean;
}

interface Statement {
	/** The first words, in upper case, each followed by a space. */
	head: string;
	hasParenthesis: boolean;
}

const HEAD_MAX = 40;
const TOKEN = /--[^\n\r]*|\/\*|[eE]?'|"[^"]*"|\$(?:[A-Za-z_\x80-\uffff][\w\x80-\uffff]*)?\$|[A-Za-z_\x80-\uffff][\w$\x80-\uffff]*|[;(]/g;
/** Two strings with a line break between them are one, and the second keeps the escapes of the first. */
const CONTINUATION = /[ \t\f]*(?:--[^\n\r]*)?[\n\r](?:\s|--[^\n\r]*[\n\r])*'/y;

const CONTROL = /^(?:BEGIN|START|COMMIT|END|ROLLBACK|ABORT|SAVEPOINT|RELEASE|PREPARE TRANSACTION) /;
const WRITES = /^(?:INSERT|UPDATE|DELETE|MERGE|TRUNCATE|CALL|DO|EXECUTE|COPY|FETCH|MOVE|EXPLAIN) /;
const READS = /^(?:SELECT|WITH|VALUES|TABLE|DECLARE) /;
const KINDS: [RegExp, Kind][] = [
	[/^(?:COMMIT|ROLLBACK) PREPARED /, 'query'],
	[/^(?:BEGIN|START) /, 'begin'],
	[/^(?:COMMIT|END) /, 'commit'],
	[/^ROLLBACK (?:WORK |TRANSACTION )?TO /, 'rollback to'],
	[/^(?:ROLLBACK|ABORT) /, 'rollback'],
	[/^(?:SAVEPOINT|RELEASE) /, 'savepoint'],
	[/^PREPARE TRANSACTION /, 'script'],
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
	for (let depth = 1, match; (match = delimiter.exec(sql)); ) {
		depth += match[0] === '/*' ? 1 : -1;
		if (depth === 0) return delimiter.lastIndex;
	}
	return sql.length;
}

function split(sql: string, backslashEscapes: boolean): Statement[] {
	let last: Statement = { head: '', hasParenthesis: false };
	const statements = [last];
	TOKEN.lastIndex = 0;
	for (let match; (match = TOKEN.exec(sql)); ) {
		const [token, next] = [match[0], TOKEN.lastIndex];
		if (token.startsWith('--') || token.startsWith('"')) continue;
		if (token === ';') statements.push((last = { head: '', hasParenthesis: false }));
		else if (token === '(') last.hasParenthesis = true;
		else if (token === '/*') TOKEN.lastIndex = endOfComment(sql, next);
		else if (token.endsWith("'")) TOKEN.lastIndex = endOfString(sql, next, backslashEscapes || token !== "'");
		else if (token.startsWith('$')) {
			const end = sql.indexOf(token, next);
			TOKEN.lastIndex = end < 0 ? sql.length : end + token.length;
		} else if (last.head.length < HEAD_MAX) last.head += `${token.toUpperCase()} `;
	}
	return statements.filter(({ head }) => head !== '');
}

/** `backslashEscapes` reads plain strings as a session with `standard_conforming_strings = off` does. */
export function classify(sql: string, backslashEscapes = false): Text {
	const statements = split(sql, backslashEscapes);
	const first = statements[0]?.head ?? '';
	let kind = KINDS.find(([pattern]) => pattern.test(first))?.[1] ?? 'query';
	if (statements.length > 1 && statements.some(({ head }) => CONTROL.test(head))) kind = 'script';
	else if (statements.every(({ head }) => /^(?:SET|SHOW|LOCK) /.test(head))) kind = 'setting';
	const writers = kind === 'query' ? statements.filter(({ head, hasParenthesis }) => hasParenthesis || WRITES.test(head)) : [];
	const last = statements.filter(({ head }) => CONTROL.test(head) && !/^(?:SAVEPOINT|RELEASE|ROLLBACK (?:\w+ )?TO) /.test(head)).at(-1)?.head ?? '';
	return {
		kind,
		opens: /^(?:BEGIN|START) | AND CHAIN $/.test(last),
		chains: (kind === 'commit' || kind === 'rollback') && first.endsWith(' AND CHAIN '),
		mayWrite: writers.length > 0,
		mayWriteRows: writers.some(({ head }) => WRITES.test(head) || READS.test(head)),
	};
}
