// Decides which statements through treaty-proxy keep their execution's key open. In doubt, a statement does.
import { classify } from '../pg-text.js';
import type { Claim } from './execution.js';

/** The SQLSTATEs after which a statement has certainly failed. A lost connection, for example, leaves that unknown. */
const FAILED_STATE = /^(?:0A|2[1235]|4[245]|55|P0|40001|40P01)/;
/** MySQL reports these as HY000: a lock wait timeout, a missing or invalid value, and a CHECK constraint. */
const FAILED_ERRNOS: unknown[] = [1205, 1364, 1366, 3819];
/** A statement whose purpose is to run code, which may write if the proxy uses capture. */
const RUNS_CODE = /^(?:DO\s+[$'L]|EXECUTE\b|SELECT\s+(?:[\w\s,*"]+\sFROM\s+|(?![^]*\sFROM\s))([\w."]+)\s*\()/i;
const READING_FUNCTION =
	/^(?:(?:pg_|current_|jsonb?_).*|now|version|database|set_config|nextval|currval|lastval|last_insert_id|unnest|generate_series)$/i;

export const withoutLead = (sql: string) => sql.replace(/^(?:[\s(]|(?:--|#).*|\/\*[^]*?\*\/)*/, '');

/** Tells whether a text may write, although its first keyword does not say so. */
export function mayWriteUnseen(sql: unknown): boolean {
	if (typeof sql !== 'string') return true;
	const code = RUNS_CODE.exec(withoutLead(sql));
	return classify(sql).statesWrite || (code !== null && !READING_FUNCTION.test(code[1] ?? ''));
}

export interface Outcome {
	error?: (Error & { errno?: number; code?: unknown; sqlState?: unknown }) | null | undefined;
	inTransaction: boolean;
	/** False if the statement certainly changed no row. */
	changed?: boolean;
	/** The server reported a rollback. */
	rolledBack?: boolean;
}

/** The claims of one connection's local transaction. */
export class LocalClaims {
	#uncommitted: Claim[] = [];

	/** Call it after each statement. `verb` is that of hook.ts. */
	note(sql: unknown, verb: string, claim: Claim | undefined, outcome: Outcome): void {
		if (!claim && this.#uncommitted.length === 0) return;
		const { error, inTransaction, changed, rolledBack } = outcome;
		const text = typeof sql === 'string' ? withoutLead(sql) : '';
		// These may have committed anything, whatever their outcome.
		if (!text || /^(?:BEGIN|START|CALL)\b|;\s*[^;\s]/i.test(text)) return void this.#uncommitted.splice(0);
		const failed =
			error && (FAILED_STATE.test(String(error.sqlState ?? error.code)) || FAILED_ERRNOS.includes(error.errno));
		// The row count leaves out the writes of a WITH clause or a function.
		if (failed || (!error && changed === false && /^(?:INSERT|UPDATE|DELETE|REPLACE|MERGE)\b/i.test(text)))
			claim?.release();
		else if (claim && inTransaction) this.#uncommitted.push(claim);

		if (verb === 'rollback' ? !error : verb === 'commit' && (failed || rolledBack))
			for (const undone of this.#uncommitted.splice(0)) undone.release();
		else if (verb === 'commit' || !inTransaction) this.#uncommitted = [];
	}
}
