// Keeps a scope's lock conflicts and refusals until the same statement succeeds. "Swallowed conflicts" in clients/README.md has the rules.
import { createHash } from 'node:crypto';
import { isConflict, isNowaitError } from '../errors.js';
import { classify } from '../pg-text.js';

/** Returns a statement's values, or undefined if the driver does not show them. It is called only after a failure. */
export type ValuesOf = () => unknown;

/** Returns a text that only equal values share. Throws for a value that may have hidden state, or a cycle. */
function render(value: unknown): string {
	if (typeof value === 'string' || value === null) return JSON.stringify(value);
	if (typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean') return String(value);
	if (value === undefined) return 'undefined';
	if (value instanceof Date) return `date ${value.getTime()}`;
	if (value instanceof Uint8Array) return `bytes ${Buffer.from(value).toString('hex')}`;
	if (Array.isArray(value)) return `[${value.map(render).join()}]`;
	if ((Object.getPrototypeOf(value) ?? Object.prototype) !== Object.prototype) throw new TypeError('not comparable');
	return `object ${render(Object.entries(value))}`;
}

/** Returns undefined if no later statement can equal this one. */
function keyOf(sql: unknown, valuesOf: ValuesOf): string | undefined {
	if (typeof sql !== 'string') return undefined;
	const { kind, fetches } = classify(sql);
	// The effect of these depends on more than their text and values.
	if ((kind !== 'query' && kind !== 'passive') || fetches) return undefined;
	try {
		const values = valuesOf();
		return values === undefined
			? undefined
			: createHash('sha256')
					.update(render([sql, values]))
					.digest('base64');
	} catch {
		return undefined;
	}
}

/** Tells whether the error is the conflict that the statement has asked for with NOWAIT. Its code may catch that. */
export function isBusy(sql: unknown, error: unknown): boolean {
	return isNowaitError(error) || (isConflict(error) && typeof sql === 'string' && classify(sql).nowait);
}

export class NotedFailures {
	/** The number of each statement's last failure. */
	readonly #noted = new Map<string | undefined, number>();
	#count = 0;

	get any(): boolean {
		return this.#noted.size > 0;
	}

	/** Call it at the start of a statement. */
	start(sql: unknown, valuesOf: ValuesOf): { failed(): void; succeeded(): void } {
		const started = this.#count;
		return {
			failed: () => void this.#noted.set(keyOf(sql, valuesOf), ++this.#count),
			succeeded: () => {
				const key = this.any ? keyOf(sql, valuesOf) : undefined;
				if (key !== undefined && (this.#noted.get(key) ?? Infinity) <= started) this.#noted.delete(key);
			},
		};
	}
}
