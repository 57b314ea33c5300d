// What code without a client tells the coordinator: a hook's AT branches, open work, and the keys of receipts.
import { randomUUID } from 'node:crypto';
import { RolledBackError, UnavailableError, warn } from './errors.js';
import { Transport } from './transport.js';

/** How long the end of a local transaction waits for its report, which then goes on in the background. */
const REPORT_WAIT_MS = 2000;
/** The application's own cancel must not wait long for a coordinator that is down. */
const VERDICT_WAIT_MS = 2000;

// The clients of the running blocks, joined ones included. Two installed copies of the package share them.
const CLIENTS = Symbol.for('treaty.clients');
const clients = ((globalThis as { [CLIENTS]?: Map<string, Transport[]> })[CLIENTS] ??= new Map<string, Transport[]>());
let fromEnvironment: Transport | undefined;

/** Makes the hooks use `transport` for the xid, until the returned function is called. */
export function lendTransport(xid: string, transport: Transport): () => void {
	const list = clients.get(xid) ?? [];
	clients.set(xid, list);
	list.push(transport);
	return () => {
		list.splice(list.lastIndexOf(transport), 1);
		if (list.length === 0) clients.delete(xid);
	};
}

export async function waitAtMost(ms: number, work: Promise<unknown>): Promise<void> {
	let timer: NodeJS.Timeout | undefined;
	await Promise.race([work, new Promise((resolve) => (timer = setTimeout(resolve, ms)))]).finally(() =>
		clearTimeout(timer),
	);
}

/** One global transaction at its coordinator, through the client of the innermost running block, or else the environment's. */
export class Coordinator {
	readonly #lent: Transport | undefined;

	constructor(
		readonly xid: string,
		transport?: Transport,
	) {
		this.#lent = transport ?? clients.get(xid)?.at(-1);
	}

	/** `body` is the result of treaty_at.seal(). No failure is an unknown outcome, because the local transaction then rolls back. */
	async register(body: string): Promise<void> {
		await this.#post('registration of a branch', 'branches', body, randomUUID());
	}

	/** Rewrites the server's error for a cancel, if the deadlock detector has caused it. Never fails. */
	async explainCancel(error: Error): Promise<void> {
		const signal = AbortSignal.timeout(VERDICT_WAIT_MS);
		const verdict = await this.#post('question about a cancel', 'victim', {}, undefined, signal).catch(() => ({}));
		const { reason, message = '', row } = verdict as { reason?: string; message?: string; row?: string };
		if (reason === undefined) return;
		const stack = error.stack?.replace(error.message, () => message);
		Object.assign(error, { code: reason === 'deadlock' ? '40001' : '25000', message, stack, constraint: row });
	}

	/** Announces open work. The coordinator does not commit until `end()` has reported it. */
	openWork(resource: string | undefined): OpenWork {
		const key = randomUUID();
		const announced = this.reportWork(key, 'open', resource);
		// An announcement without a response may have arrived.
		const mayBeOpen = announced.then(
			() => true,
			(error: unknown) => error instanceof UnavailableError,
		);
		return { announced, end: (status) => this.endWork(key, status, resource, mayBeOpen) };
	}

	reportWork(key: string, status: 'open' | WorkEnd, resource?: string): Promise<unknown> {
		const what = key.startsWith('tx-call.') ? 'a call' : 'a local transaction';
		return this.#post(`report of ${what}`, 'work', { key, status, resource });
	}

	/** Never fails, and waits only briefly. */
	async endWork(key: string, status: WorkEnd, resource?: string, isNeeded = Promise.resolve(true)): Promise<void> {
		const reported = isNeeded
			.then((needed) => needed && this.reportWork(key, status, resource))
			.catch((error: unknown) => error instanceof RolledBackError || warn(error));
		await waitAtMost(REPORT_WAIT_MS, reported);
	}

	/** Tells the coordinator that a caller has the receipts with these keys. */
	async closeKeys(keys: Iterable<string>): Promise<void> {
		for (const key of keys) await this.reportWork(key, 'committed');
	}

	async #post(
		what: string,
		route: string,
		body: object | string,
		idempotencyKey?: string,
		signal?: AbortSignal,
	): Promise<unknown> {
		const { xid } = this;
		const path = `transactions/${encodeURIComponent(xid)}/${route}`;
		const transport = this.#lent ?? (fromEnvironment ??= new Transport({}));
		return transport.request({ action: `${what} in ${xid}`, path, body, idempotencyKey, effect: 'none', xid, signal });
	}
}

export type WorkEnd = 'committed' | 'rolled_back' | 'failed';

export interface OpenWork {
	announced: Promise<unknown>;
	/** Never fails. Without the report, the global transaction rolls back. */
	end(status: WorkEnd): Promise<void>;
}
