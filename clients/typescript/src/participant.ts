// HTTP handlers for the coordinator's calls, as docs/guides/tcc.md specifies them.
import type { IncomingMessage, ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import {
	type Barrier,
	type BarrierKey,
	diagnosis,
	diagnosisCode,
	InProgressError,
	isValidKey,
	workKey,
} from './barrier.js';
import { isConflict, RefusedError } from './errors.js';
import { requireNode } from './hold.js';
import { parseJson, stringifyJson } from './json.js';
import { callProvider, idempotencyKey, type Provider } from './tcc/provider.js';
import { PARTICIPANT_RECEIPT, RECEIPT_HEADER, TIMEOUT_HEADER } from './receipts/wire.js';

/** `action` is a saga's step or a message's delivery. */
export type Operation = 'try' | 'confirm' | 'cancel' | 'action' | 'compensate';

const TCC_OPS = ['try', 'confirm', 'cancel'];
const OPS = [...TCC_OPS, 'action', 'compensate'];

export interface Call<Incoming = IncomingMessage> extends BarrierKey {
	request: Incoming;
	/** The same in all calls of a branch. Pass it to outside services as the idempotency key. */
	key: string;
	/** Aborts at the timeout of a try or a delivery. Pass it to `fetch()` and the like. */
	signal: AbortSignal;
}

/**
 * A handler runs in a local transaction on `connection`. Its result is the JSON response, also to a repeated call.
 * `duplicate`, if given, answers a repeated try or action in place of the stored result, and must change nothing.
 */
export type Handlers<Connection, Data, Incoming = IncomingMessage> = {
	[Op in Operation | 'duplicate']?: (connection: Connection, data: Data, call: Call<Incoming>) => unknown;
} & {
	/** Calls an outside service after each TCC operation. The handlers for try, confirm and cancel are then optional. */
	provider?: Provider<Data>;
};

export interface ParticipantOptions {
	/** Receives the errors that are answered with 500. Default: `console.error`. */
	onError?: ((error: unknown) => void) | undefined;
	/** The largest request body. Default: 1 MiB. */
	maxBodyBytes?: number | undefined;
	/** Refuses a confirm without a try, as a `try` handler does. Use it if try runs elsewhere, behind the same barrier table. */
	requireTry?: boolean | undefined;
}

/** A handler for Express or `node:http`. */
export type RequestHandler = (request: IncomingMessage, response: ServerResponse) => void;

type AnyRequest = IncomingMessage | Request;

/** The key of a RequestHandler's Endpoint, which web.ts serves too. */
export const ENDPOINT = Symbol.for('treaty.endpoint');
export type Endpoint = (request: AnyRequest, answer: (status: number, json: string) => void) => void;

/** An error whose text may be shown to the caller. */
export class CallError extends Error {
	constructor(
		message: string,
		readonly status = 400,
		readonly code = 'bad_request',
	) {
		super(message);
	}
}

/** Wraps the failure of a call that has not started its saga's step, and so is no attempt. */
export class NotStarted extends Error {}

export function headersFor(status: number): Record<string, string> {
	return { 'content-type': 'application/json', ...(status === 200 && { [RECEIPT_HEADER]: PARTICIPANT_RECEIPT }) };
}

export function respond(response: ServerResponse, status: number, json: string): void {
	response.writeHead(status, headersFor(status)).end(json);
}

export function errorType(error: unknown): string {
	return error instanceof Error ? error.constructor.name : `a thrown ${typeof error}`;
}

/** Runs `work`, but rejects with `timedOut()` as soon as the signal aborts. Work that ignores the signal goes on. */
export function untilAborted<T>(
	signal: AbortSignal,
	timedOut: () => Error,
	work: () => T | PromiseLike<T>,
): Promise<T> {
	return new Promise((resolve, reject) => {
		const abandon = () => reject(timedOut());
		if (signal.aborted) return abandon();
		signal.addEventListener('abort', abandon);
		void Promise.resolve()
			.then(work)
			.then(resolve, reject)
			.finally(() => signal.removeEventListener('abort', abandon));
	});
}

/** A repeat waits for a call that is younger than this, so duplicates of quick work get its result. */
const QUICK_CALL_MS = 1000;
const QUICK_POLL_MS = 10;

/** Runs `work`, or throws InProgressError for a repeat, which would hold a connection while it waits for the barrier row. */
type Alone = (key: BarrierKey, work: () => Promise<string>) => Promise<string>;

/** `instead` names the function that takes a `Request`. */
export function serve(
	instead: string,
	options: ParticipantOptions,
	handle: (request: AnyRequest, alone: Alone) => Promise<string>,
): RequestHandler {
	const running = new Map<string, number>(); // when each call began, by its work key
	const alone: Alone = async (key, work) => {
		const id = workKey(key);
		for (let began = running.get(id); began !== undefined; began = running.get(id)) {
			if (performance.now() - began > QUICK_CALL_MS) throw new InProgressError();
			await sleep(QUICK_POLL_MS);
		}
		running.set(id, performance.now());
		try {
			return await work();
		} finally {
			running.delete(id);
		}
	};
	const endpoint: Endpoint = (request, answer) => {
		handle(request, alone).then(
			(json) => answer(200, json),
			(thrown: unknown) => {
				const [error, started] = thrown instanceof NotStarted ? [thrown.cause, false] : [thrown, undefined];
				if (error instanceof RefusedError)
					return answer(409, stringifyJson({ error: error.code, message: error.message }));
				if (error instanceof CallError)
					return answer(error.status, stringifyJson({ error: error.code, message: error.message, started }));
				// The member tells the caller of a try that a new transaction can succeed.
				const mark = queryOf(request).get('op') === 'try' && { conflict: true };
				if (error instanceof InProgressError)
					return answer(
						425,
						stringifyJson({
							error: 'in_progress',
							message: 'an earlier call for this branch is still running',
							...mark,
						}),
					);
				// Operators see the body, so the text of the user's error stays in this service's log.
				const code = diagnosisCode(error);
				const message = code
					? (error as Error).message
					: `the call failed with ${errorType(error)}; see the participant's log`;
				answer(
					500,
					stringifyJson({ error: code ?? 'internal', message, started, ...(!code && isConflict(error) && mark) }),
				);
				(options.onError ?? console.error)(error);
			},
		);
	};
	const handler: RequestHandler = (request, response) => {
		requireNode(response, instead);
		endpoint(request, (status, json) => {
			// A timeout middleware may have responded already.
			if (!response.headersSent) respond(response, status, json);
		});
	};
	return Object.assign(handler, { [ENDPOINT]: endpoint });
}

function queryOf(request: AnyRequest): URLSearchParams {
	return new URLSearchParams(request.url?.replace(/^[^?]*/, ''));
}

/** Returns how long the request's sender waits, if it has said so. */
function timeoutOf(request: AnyRequest): number | undefined {
	const value = 'bodyUsed' in request ? request.headers.get(TIMEOUT_HEADER) : request.headers[TIMEOUT_HEADER];
	return typeof value === 'string' && /^[1-9]\d{0,8}$/.test(value) ? Number(value) : undefined;
}

export function parseKey(request: AnyRequest, method: string): BarrierKey {
	if (request.method !== method) throw new CallError(`the method must be ${method}`, 405);
	const query = queryOf(request);
	const only = (name: string) => (query.getAll(name).length === 1 && query.get(name)) || '';
	const key = { transType: only('trans_type'), gid: only('gid'), branchId: only('branch_id'), op: only('op') };
	if (!isValidKey(key))
		throw new CallError(
			'the query needs gid, branch_id, op and trans_type, once each, in printable ASCII and within their limits',
		);
	return key;
}

function hasRoundedInteger(value: unknown): boolean {
	if (typeof value === 'number') return Number.isInteger(value) && !Number.isSafeInteger(value);
	return typeof value === 'object' && value !== null && Object.values(value).some(hasRoundedInteger);
}

async function readBytes(body: AsyncIterable<Uint8Array> | null, maxBytes: number): Promise<Buffer> {
	const chunks: Uint8Array[] = [];
	let size = 0;
	for await (const chunk of body ?? []) {
		size += chunk.length;
		if (size <= maxBytes) chunks.push(chunk);
	}
	if (size > maxBytes) throw new CallError(`the body is longer than ${maxBytes} bytes`, 413);
	return Buffer.concat(chunks);
}

export async function readData(
	request: (IncomingMessage & { body?: unknown }) | Request,
	maxBytes: number,
): Promise<unknown> {
	let bytes: Buffer;
	if ('bodyUsed' in request) {
		if (request.bodyUsed)
			throw diagnosis(new Error('the body was read before the participant; read a clone() of the request instead'));
		bytes = await readBytes(request.body, maxBytes);
	} else if (!request.readableEnded) {
		bytes = await readBytes(request, maxBytes);
	} else if (Buffer.isBuffer(request.body)) {
		bytes = request.body;
	} else if (
		request.body === undefined &&
		(Number(request.headers['content-length']) > 0 || request.headers['transfer-encoding'])
	) {
		throw diagnosis(
			new Error(
				"a body parser has consumed the body; mount the participant before it (in Fastify, in the route's onRequest hook)",
			),
		);
	} else if (hasRoundedInteger(request.body)) {
		throw diagnosis(
			new Error('a body parser has rounded an integer beyond 2^53; mount the participant before that parser'),
		);
	} else {
		return request.body;
	}
	try {
		return bytes.length ? parseJson(bytes.toString()) : undefined;
	} catch {
		throw new CallError('the body is not JSON');
	}
}

/**
 * Serves a TCC branch, a saga step or a message consumer at one URL. Each operation runs at most once, behind
 * the barrier. A handler refuses by throwing RefusedError; after any other error the coordinator retries.
 * `Data` is the caller's promise about the body, and is not checked.
 */
export function participant<Connection, Data = unknown>(
	barrier: Barrier<Connection>,
	handlers: Handlers<Connection, Data>,
	options: ParticipantOptions = {},
): RequestHandler {
	const { provider } = handlers;
	const requireTry = options.requireTry || handlers.try !== undefined || provider !== undefined;
	const apply = async (
		handler: NonNullable<typeof handlers.action>,
		key: BarrierKey,
		data: Data,
		request: IncomingMessage,
		signal: AbortSignal,
	) => {
		const timedOut = () => diagnosis(new Error(`${key.op} has exceeded its timeout, and is rolled back`), 'timeout');
		const duplicate = key.op === 'try' || key.op === 'action' ? handlers.duplicate : undefined;
		const hasResults = await barrier.hasResults();
		return barrier.transact(key, async (tx) => {
			// The result is serialized before the commit, so that a result that cannot be sent rolls the work back.
			// A handler that ignores the signal loses its connection, which refuses its further statements.
			const abandon = () => {
				tx.isAbandoned = true;
				return timedOut();
			};
			const call = async (work: typeof handler) =>
				stringifyJson(
					(await untilAborted(signal, abandon, () =>
						work(tx.connection, data, { ...key, key: idempotencyKey(key), request, signal }),
					)) ?? {},
				);
			switch (await tx.enterAlone(requireTry, timeoutOf(request))) {
				case 'suspended':
					throw new RefusedError(
						'suspended',
						`${key.op} arrived after its branch was ${key.op === 'cancel' ? 'confirmed' : 'undone'}`,
					);
				case 'empty':
					return '{}';
				case 'duplicate':
					if (!duplicate) return (hasResults && (await tx.loadResult())) || '{}';
					// The work is done, so a refusal must not reach the caller.
					return call(duplicate).catch((cause: unknown) => {
						throw new Error(`answering a duplicate of ${key.gid} failed`, { cause });
					});
				case 'run': {
					const json = await call(handler);
					const stores = json !== '{}';
					if (stores && !hasResults) throw barrier.unstorableResult();
					await tx.confirmIntact(stores);
					if (stores) await tx.storeResult(json);
					return json;
				}
			}
		});
	};
	return serve('web.participant()', options, async (request, alone) => {
		const key = parseKey(request, 'POST');
		const isProvided = provider !== undefined && TCC_OPS.includes(key.op);
		const own = OPS.includes(key.op) && Object.hasOwn(handlers, key.op) ? handlers[key.op as Operation] : undefined;
		const handler = own ?? (isProvided ? () => undefined : undefined);
		if (!handler) throw new CallError(`this participant has no handler for ${key.op}`);
		const data = (await readData(request, options.maxBodyBytes ?? 1 << 20)) as Data;
		const controller = new AbortController();
		const timeoutMs = timeoutOf(request);
		const expire = () => controller.abort(new DOMException(`${key.op} has exceeded its timeout`, 'TimeoutError'));
		const timer = timeoutMs === undefined ? undefined : setTimeout(expire, timeoutMs);
		// web.participant() gives its handlers the other type.
		const json = await alone(key, () =>
			apply(handler, key, data, request as IncomingMessage, controller.signal),
		).finally(() => clearTimeout(timer));
		return isProvided ? callProvider(barrier, provider, key, data, json) : json;
	});
}

/** Serves the check-backs for messages that `sendOnCommit()` sends with the same barrier. */
export function checkBack<Connection>(
	barrier: Barrier<Connection>,
	options: Pick<ParticipantOptions, 'onError'> = {},
): RequestHandler {
	return serve('web.checkBack()', options, async (request, alone) => {
		const key = parseKey(request, 'GET');
		return alone(key, async () => {
			if (await barrier.isMessageCommitted(key.gid)) return '{}';
			throw new RefusedError('rolled_back', 'the local transaction did not commit');
		});
	});
}
