// The caller's side of receipts, for any transport. "Receipts" in clients/README.md has the rules.
import { Coordinator } from '../branch.js';
import { has, processCompat } from '../compat.js';
import { CONFLICT_HEADER } from '../conflict.js';
import { currentScope, currentUnjoined, currentXid } from '../context.js';
import { ConflictError, RejectedError, RolledBackError } from '../errors.js';
import { unboundCallRefusal } from './escape.js';
import * as wire from './wire.js';

/** One request to a listed service. Create it in its caller's context. */
export class ServiceCall {
	readonly xid = currentXid();
	readonly scope = currentScope();
	/** With this error it must not be sent. */
	readonly refusal: Error | undefined;
	/** The value of TX-Call, if it asks for a receipt. */
	readonly token: string | undefined;
	/** It must not be sent until this has resolved. */
	readonly opened: Promise<void> | undefined;
	readonly writes: boolean;
	readonly #unjoined = currentUnjoined();
	readonly #name: string;

	/** `target` is a URL without query and credentials, or the path of an RPC. */
	constructor(method: string, target: string) {
		const { xid, scope } = this;
		this.#name = `${method.toUpperCase()} ${target}`;
		this.writes = wire.mayWrite(method);
		const asks = xid === undefined ? this.#unjoined : has(scope?.compat ?? processCompat(), 'asksForReceipts');
		if (asks && wire.givesReceipts(target)) this.token = wire.newToken(this.writes);
		if (!this.writes) return;
		this.refusal = scope?.execution ? scope.refusal() : unboundCallRefusal(this.#name);
		if (!this.token && !this.refusal) this.opened = scope?.execution?.claim().opened;
	}

	/** Returns the keys of the response's receipt. Throws if a success needs one and has none. */
	async check(isSuccess: boolean, headers: Pick<Headers, 'get'>): Promise<string[]> {
		const { xid, scope, token } = this;
		if (!token) return [];
		const needsReceipt = isSuccess && this.writes;
		if (xid !== undefined && headers.get(CONFLICT_HEADER) === xid) {
			// A scope fails at its end, but withXid() has none.
			if (!scope) await this.#failTransaction(xid);
			if (!needsReceipt) return [];
			const message = `${this.#name} in ${xid} met a lock conflict; run the transaction again`;
			throw new ConflictError(message, { xid, code: 'lock_conflict' });
		}
		const receipt = wire.parseReceipt(headers.get(wire.RECEIPT_HEADER));
		if (receipt?.token === token) return xid === undefined ? [] : receipt.keys;
		if (!needsReceipt) return [];

		const why = `${this.#name} succeeded without a receipt: ${wire.MISSING_ADVICE}`;
		if (xid === undefined) {
			this.#unjoined!.escaped = true;
			if (!has(this.#unjoined!.compat, 'asksForReceipts')) return [];
			throw new RejectedError(why, { code: 'no_receipt' });
		}
		const error = new RolledBackError(`${xid} rolls back, because ${why}`, { xid, code: 'no_receipt' });
		if (scope) scope.lost ??= error;
		if (scope?.kind !== 'block') await this.#failTransaction(xid);
		throw error;
	}

	#failTransaction(xid: string): Promise<void> {
		return new Coordinator(xid).endWork(wire.newKey(), 'failed', this.#name.slice(0, wire.RESOURCE_MAX_CHARS));
	}

	/** Holds the keys of a response that has ended, and closes those that the scope cannot pass on. */
	async accept(keys: string[]): Promise<void> {
		const { xid, scope } = this;
		// The scope has reported its result without this call, whose keys therefore stay open.
		if (xid === undefined || scope?.ended) return;
		let capacity = scope?.execution?.isStreaming === false ? wire.RECEIPT_KEYS_MAX - 1 : 0;
		if (scope?.kind === 'block') capacity = wire.COMMIT_KEYS_MAX;
		for (const key of keys) if (scope && scope.keys.size < capacity) scope.keys.add(key);
		const rest = keys.filter((key) => !scope?.keys.has(key));
		if (rest.length === 0) return;
		try {
			await scope?.execution?.claim().opened;
			await new Coordinator(xid).closeKeys(rest);
		} catch (error) {
			if (scope) scope.lost ??= new Error(`the receipt of ${this.#name} was not recorded: ${String(error)}`);
			throw error;
		}
	}
}
