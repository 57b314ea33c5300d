// The caller's side of receipts, for any transport. "Receipts" in clients/README.md has the rules.
import { Coordinator } from '../branch.js';
import { CONFLICT_HEADER } from '../conflict.js';
import { currentPlace, currentScope, currentUnjoined, currentXid } from '../context.js';
import { ConflictError, RejectedError, RolledBackError, warn, warnOnce } from '../errors.js';
import { inTestMode } from '../testing/stand-in.js';
import { noteRefusal, unboundCallRefusal } from './escape.js';
import { noteThrown } from './execution.js';
import * as wire from './wire.js';

export function callsAsParticipant(): boolean {
	return currentPlace()?.kind === 'barrier';
}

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
	/** The value of TX-Read-Only, if it is a participant's. */
	readonly readOnly: string | undefined;
	readonly #unjoined = currentUnjoined();
	readonly #name: string;

	/** `target` is a URL without query and credentials, or the path of an RPC. */
	constructor(method: string, target: string) {
		const { xid, scope } = this;
		this.#name = `${method.toUpperCase()} ${target}`;
		this.writes = wire.mayWrite(method);
		if (inTestMode()) return;
		const isReadOnly = this.#unjoined?.request.readOnly || callsAsParticipant();
		const asks = xid !== undefined || isReadOnly || this.#unjoined;
		if (asks && wire.givesReceipts(target)) this.token = wire.newToken(this.writes);
		if (isReadOnly) this.readOnly = this.token;
		if (!this.writes) return;
		this.refusal = scope?.execution ? scope.refusal() : unboundCallRefusal(this.#name);
		if (!this.token && !this.refusal) this.opened = scope?.execution?.claim().opened;
	}

	/** Returns the keys of the response's receipt. Throws if the application must not get the response. */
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
		const isRefused = headers.get(wire.REFUSED_HEADER) === token;
		if (isRefused && this.readOnly) {
			const why = `${this.#name} has refused a write, because ${wire.READ_ONLY_ADVICE}`;
			warn(why); // the participant may ignore the error
			throw noteRefusal(this.#unjoined, new RejectedError(why, { code: 'would_escape' }));
		}
		if (isRefused) {
			const why =
				`${this.#name} has refused a read or write: its route does not join the transaction; ` +
				'make that route join, or call it in outside() if a rollback may miss its work. ' +
				"A login check's read counts too, also before a 403 or 404";
			const error = this.writes ? await this.#failScope(why) : new RejectedError(why, { xid, code: 'would_escape' });
			throw noteRefusal(this.#unjoined, error);
		}
		const receipt = wire.parseReceipt(headers.get(wire.RECEIPT_HEADER));
		if (receipt?.token === token) return xid === undefined ? [] : receipt.keys;
		if (!needsReceipt) return [];

		if (headers.get(wire.THROWN_HEADER) === token) {
			await this.#decline();
		} else if (this.readOnly) {
			warnOnce(
				'unmarked callee',
				`${this.#name} answered a participant without a receipt, so it may have kept a write that each redelivery repeats; ` +
					'upgrade that service, or call it in outside() with an idempotency key',
			);
		} else {
			throw await this.#failScope(`${this.#name} succeeded without a receipt: ${wire.MISSING_ADVICE}`);
		}
		return [];
	}

	/** Resolves once the transaction certainly cannot commit, so that the application may have the response. */
	async #decline(): Promise<void> {
		const { xid, scope } = this;
		const why = `${this.#name} was declined: its handler threw, and an error handler answered without a receipt`;
		if (xid === undefined) {
			// A missing receipt alone would not fail the participant's call.
			if (this.#unjoined && this.readOnly) noteThrown(this.#unjoined.request);
			throw await this.#failScope(why);
		}
		const error = new RolledBackError(`${xid} rolls back, because ${why}`, { xid, code: 'no_receipt' });
		try {
			if (scope?.kind !== 'block' || scope.ended)
				await new Coordinator(xid).reportWork(wire.newKey(), 'failed', this.#name.slice(0, wire.RESOURCE_MAX_CHARS));
		} catch (cause) {
			if (!(cause instanceof RolledBackError)) {
				if (scope) scope.lost ??= error;
				const message = `${why}; roll ${xid} back, because the coordinator has not recorded that (${String(cause)})`;
				throw new RejectedError(message, { xid, code: 'no_receipt' });
			}
		}
		if (scope) scope.declined ??= error;
	}

	/** Keeps the scope from reporting success, and returns the call's error. */
	async #failScope(why: string): Promise<Error> {
		const { xid, scope } = this;
		if (xid === undefined) {
			if (this.#unjoined) this.#unjoined.escaped = true;
			return new RejectedError(why, { code: 'no_receipt' });
		}
		const error = new RolledBackError(`${xid} rolls back, because ${why}`, { xid, code: 'no_receipt' });
		if (scope) scope.lost ??= error;
		if (scope?.kind !== 'block') await this.#failTransaction(xid);
		return error;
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
