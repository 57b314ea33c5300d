// The callee's side of receipts. "Receipts" in clients/README.md has the rules.
import { Coordinator } from '../branch.js';
import { TreatyError, UnavailableError } from '../errors.js';
import type { Scope } from '../scope.js';
import type { Transport } from '../transport.js';
import { CALL_HEADER, READ_ONLY_HEADER, RECEIPT_HEADER, REFUSED_HEADER, THROWN_HEADER } from './wire.js';
import { changesMethod, mayWrite, newKey, parseReceipt, parseToken, RESOURCE_MAX_CHARS } from './wire.js';

/** A request that asks for a receipt, and what its framework has shown of its handler. */
export class AskedRequest {
	/** An error has left the handler, or the code before it. */
	failed = false;
	/** That error is the handler's. */
	thrown = false;
	/** Its caller is a participant. */
	readOnly = false;
	hasXid = false;
	/** Tells whether the response comes from a handler, and not from a middleware in front of it. */
	reached = () => true;

	private constructor(
		readonly token: string,
		/** For errors, such as `wallet:8080 POST /pay`. */
		readonly route: string,
	) {}

	/** Returns undefined unless TX-Call is a token. */
	static parse(
		header: (name: string) => unknown,
		host: string,
		method: string,
		target: string,
	): AskedRequest | undefined {
		const token = parseToken(header(CALL_HEADER));
		if (!token) return undefined;
		const route = `${host} ${method} ${target.replace(/\?.*/, '')}`.trim();
		const request = new AskedRequest(token, route.replace(/[^ -~]/g, '?').slice(0, RESOURCE_MAX_CHARS));
		// A redirect has changed the method.
		request.failed = token.startsWith('w') && !mayWrite(method);
		request.readOnly = header(READ_ONLY_HEADER) === token;
		request.hasXid = Boolean(header('tx-xid') || header('tx_xid'));
		return request;
	}

	/** A middleware or a redirect counts as the handler's result only after work, since a login check looks the same. */
	isHandled(status: number, hasWorked: boolean): boolean {
		return !this.failed && status < 500 && (hasWorked || (this.reached() && !changesMethod(status)));
	}
}

/** Records that an error handler responds. The request may belong to another copy of the package, which has no such method. */
export function noteThrown(request: AskedRequest): void {
	request.thrown ||= !request.failed && request.reached();
	request.failed = true;
}

/** An execution on a route that does not join, or without an xid. */
export class Unjoined {
	readonly kind = 'unjoined';
	/** It has attempted work that no rollback would undo. */
	escaped = false;
	/** An inner middleware gives the receipt. */
	superseded = false;
	/** Once it has responded, no row can reach the caller. */
	stage: 'may join' | 'cannot join' | 'responded' = 'may join';
	/** It has read a table for a caller that is in a transaction. */
	hasRead = false;
	/** It or a callee has refused such a read, or a write. Other copies of the package read and set both this and `refusal`. */
	refused = false;
	/** The reason, which a 500 reports in place of the handler's response. */
	refusal: Error | undefined;

	constructor(readonly request: AskedRequest) {}

	/** Returns the response's receipt or mark, if it has one. */
	headers(status: number): [string, string][] {
		const { request } = this;
		if (this.refused || request.thrown) return [[this.refused ? REFUSED_HEADER : THROWN_HEADER, request.token]];
		return !this.escaped && request.isHandled(status, false) ? [[RECEIPT_HEADER, request.token]] : [];
	}

	/** Tells whether a stream that has started with those headers must be cut. */
	contradicts(sent: [string, string][]): boolean {
		const name = sent[0]?.[0];
		if (this.refused) return name !== REFUSED_HEADER;
		return name === RECEIPT_HEADER && (this.escaped || this.request.failed);
	}
}

/** Work that keeps an execution's key open. */
export interface Claim {
	/** The work must not commit until this has resolved. */
	opened: Promise<void>;
	/** Says that the work has certainly left nothing. */
	release(): void;
}

/** An execution that has joined. */
export class Execution {
	/** It has attempted a write. */
	hasWorked = false;
	/** Its receipt has left with the head of a stream. */
	isStreaming = false;
	readonly #key = newKey();
	readonly #claims = new Set<Claim>();
	#opening: Promise<void> | undefined;
	/** Set while the key may be open. */
	#coordinator: Coordinator | undefined;

	constructor(
		private readonly scope: Scope,
		readonly request: AskedRequest,
	) {}

	/** Opens the key, unless it is open. */
	claim(transport?: Transport): Claim {
		const refusal = this.scope.refusal();
		const opened = refusal ? Promise.reject(refusal) : (this.#opening ??= this.#open(transport));
		const claim: Claim = { opened, release: () => void this.#claims.delete(claim) };
		this.#claims.add(claim);
		this.hasWorked = true;
		opened.catch((error: unknown) => {
			// A later write tries again.
			if (this.#opening === opened) this.#opening = undefined;
			this.scope.drop(error);
			claim.release();
		});
		return claim;
	}

	async #open(transport: Transport | undefined): Promise<void> {
		const coordinator = new Coordinator(this.scope.xid, transport);
		try {
			await coordinator.reportWork(this.#key, 'open', this.request.route);
			this.#coordinator = coordinator;
		} catch (error) {
			// A request without a response may have arrived.
			if (error instanceof UnavailableError) this.#coordinator = coordinator;
			if (error instanceof Error && !(error instanceof TreatyError && error.transactionStatus)) {
				const message = `${error.message}; ${this.request.route} needs the coordinator to give a receipt. If that is running, set TREATY_COORDINATOR_URL and a token here, or list this service in its caller's TREATY_NO_RECEIPTS`;
				Object.assign(error, { stack: error.stack?.replace(error.message, () => message), message });
			}
			throw error;
		}
	}

	/** Tells whether a response must wait for the scope's work. A server error waits only to withdraw the key. */
	holds(status: number): boolean {
		return status < 500 || this.#claims.size > 0;
	}

	/** Takes over the receipt or the mark that `Once` has stored for the first call. */
	replay(header: string | null, isThrown: boolean): void {
		this.request.thrown ||= isThrown;
		const receipt = parseReceipt(header);
		for (const key of receipt?.keys ?? []) this.scope.keys.add(key);
		this.request.failed ||= !receipt;
		this.hasWorked = true;
	}

	/** Returns the header's value for a scope that has settled without a failure. */
	receipt(status: number, isComplete: boolean): string | undefined {
		const { scope, request } = this;
		if (scope.hasDropped || scope.hasConflict || scope.declined) return undefined;
		if (!request.isHandled(status, this.hasWorked || scope.keys.size > 0)) return undefined;
		this.isStreaming ||= !isComplete;
		return [request.token, ...(this.isStreaming || this.#claims.size > 0 ? [this.#key] : []), ...scope.keys].join(' ');
	}

	/** Returns the mark of a response without a receipt. */
	marks(): [string, string][] {
		const { scope, request } = this;
		return (request.thrown || scope.declined) && !scope.hasConflict ? [[THROWN_HEADER, request.token]] : [];
	}

	/** Ends a stream that has failed. A gateway with HTTP/1.0 hides the cut from the caller, so the coordinator hears of it too. */
	async abort(): Promise<void> {
		const { scope, request } = this;
		const matters = request.token.startsWith('w') || this.#claims.size > 0 || scope.keys.size > 0;
		if (scope.ended || !this.isStreaming || !matters) return this.end();
		scope.ended = true;
		await (this.#coordinator ?? new Coordinator(scope.xid)).endWork(this.#key, 'failed', request.route);
	}

	/** Refuses further work, and withdraws the key if nothing is left. It never fails. */
	async end(): Promise<void> {
		if (this.scope.ended) return;
		this.scope.ended = true;
		if (this.#claims.size > 0) return;
		await this.#opening?.catch(() => undefined);
		await this.#coordinator?.endWork(this.#key, 'rolled_back', this.request.route);
	}
}
