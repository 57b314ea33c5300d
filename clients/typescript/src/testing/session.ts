// What the hooks track in the test mode.
import { currentScope } from '../context.js';
import { STILL_OPEN, verbOf } from '../hook.js';
import { classify } from '../pg-text.js';
import type { Finish, Scope } from '../scope.js';

/**
 * Stands in for a connection's `WorkTracker`. It sends nothing, and only makes a block wait for its own local
 * transaction once that has written. A fixture's transaction has begun before the block.
 */
export class TestSession {
	/** Set if the local transaction has begun in a block. */
	#block: Scope | undefined;
	#finish: Finish | undefined;

	/** Call it in the context of the statement's caller. */
	note(sql: unknown): void {
		if (typeof sql !== 'string') return;
		const verb = verbOf(sql);
		if (verb === 'commit' || verb === 'rollback') return this.end(verb);
		if (classify(sql).opens) {
			this.end('commit');
			const scope = currentScope();
			if (scope?.kind === 'block') this.#block = scope;
		}
		if (verb === 'write') this.#finish ??= this.#block?.start(STILL_OPEN);
	}

	end(verb: 'commit' | 'rollback'): void {
		this.#finish?.(verb === 'rollback' ? new Error('a local transaction was rolled back') : undefined);
		this.#block = this.#finish = undefined;
	}
}
