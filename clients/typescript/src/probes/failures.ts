// What a direct session needs to make an error wait. clients/README.md has the steps, under "Errors that wait".
import type { Kind } from '../pg-text.js';

/** These classes of SQLSTATE do not depend on a row's values. */
const OTHER_CAUSE = /^(?:0[8A]|2[5-8]|3[4BDF]|4[02]|5|XX)/;
const FAILED_WAIT = /^(?:08|25|3B|40|55|57)/;
const SAVEPOINT_KINDS: Kind[] = ['savepoint', 'release', 'rollback_to', 'escape'];
const PADDING = String.raw`(?:[\s;]|--[^\n\r]*(?:[\n\r]|$)|/\*[^*]*\*/)*`;
/** Matches only a name that the server neither shortens nor folds by its locale. */
const SAVEPOINT_NAME = new RegExp(
	String.raw`^${PADDING}(?:SAVEPOINT|(?:RELEASE|ROLLBACK(?:\s+\w+)?\s+TO)(?:\s+SAVEPOINT)?)\s+` +
		String.raw`("[ !#-~]{1,63}"|[a-z_][\w$]{0,62})${PADDING}$`,
	'i',
);

/** Returns the SQLSTATE, unless the error is the driver's own. */
function stateOf(error: unknown): string | undefined {
	const { severity, code } = Object(error) as Record<string, string | undefined>;
	return severity && code;
}

/** Returns the fields of a server's error that an undecided change can cause. */
export function fieldsOf(error: unknown): object | undefined {
	const state = stateOf(error);
	if (!state || OTHER_CAUSE.test(state)) return undefined;
	const own = error as Record<string, string | undefined>;
	const name = (of: string) => own[of] ?? own[`${of}_name`]; // node-pg and postgres.js
	const { detail, where: context } = own;
	return { state, schema: name('schema'), table: name('table'), constraint: name('constraint'), detail, context };
}

/** Tells whether the wait has failed, so that the statement's own error does not count. */
export function replaces(failure: unknown): boolean {
	const state = stateOf(failure);
	return !state || FAILED_WAIT.test(state);
}

/** Returns the quoted name in a SAVEPOINT, RELEASE or ROLLBACK TO, unless it is unusual. */
function nameIn(sql = ''): string | undefined {
	return SAVEPOINT_NAME.exec(sql)?.[1]?.replace(/^\w.*/, (word) => `"${word.toLowerCase()}"`);
}

/** Those of a local transaction. */
export class Savepoints {
	/** Of the innermost savepoints, as far as they are known. */
	#names: string[] = [];
	/** There may be further savepoints around those names. */
	#hasUnknown = false;
	/** treaty_rewind lies between the unknown savepoints and the known ones. */
	#hasOwn = false;

	loseTrack(): void {
		this.#names = [];
		this.#hasUnknown = true;
		this.#hasOwn = false;
	}

	/** Returns the command that must precede a statement, so that its error can be rewound. If it fails, call `loseTrack()`. */
	prepare(kind: Kind, sql: string | undefined): string | undefined {
		if (this.#names.length > 0 || !this.#hasUnknown) return undefined;
		// Without the release, a loop over an unusual name would nest ever deeper.
		if (this.#hasOwn ? kind !== 'savepoint' || nameIn(sql) : kind !== 'query') return undefined;
		this.#hasOwn = !this.#hasOwn;
		return this.#hasOwn ? 'SAVEPOINT treaty_rewind' : 'RELEASE treaty_rewind';
	}

	/** Follows a statement. With a driver's own error, the server may still have run it. */
	note(kind: Kind, sql: string | undefined, error?: unknown): void {
		if (!SAVEPOINT_KINDS.includes(kind) || stateOf(error)) return;
		const name = nameIn(sql);
		const index = kind === 'savepoint' ? this.#names.length : this.#names.lastIndexOf(name ?? '');
		if (error || !name || index < 0) this.loseTrack();
		else this.#names.splice(index, Infinity, ...(kind === 'release' ? [] : [name]));
	}

	/** Takes an aborted transaction back to where it has already fallen, if that is known. */
	get rewind(): string | undefined {
		if (this.#names.length > 0) return `ROLLBACK TO ${this.#names.at(-1)}`;
		if (this.#hasOwn) return 'ROLLBACK TO treaty_rewind';
		return this.#hasUnknown ? undefined : 'ROLLBACK AND CHAIN';
	}
}
