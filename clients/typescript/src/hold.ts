// Holds a callee's response until the request's writes are committed. It intercepts the methods of
// ServerResponse, in which every framework's response ends.
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { conflictHeaders } from './conflict.js';
import { warn } from './errors.js';
import { cannotJoin } from './receipts/escape.js';
import type { Unjoined } from './receipts/execution.js';
import { watchRequest } from './receipts/frameworks.js';
import { RECEIPT_HEADER, RESULT_HEADERS } from './receipts/wire.js';
import type { Scope } from './scope.js';

export const HOLD_MS = 10_000;
export const HOLD_MAX_BYTES = 1 << 20;
const METHODS = ['writeHead', 'flushHeaders', 'write', 'end'] as const;
type Method = (typeof METHODS)[number];

/** Middleware for Express, NestJS and `node:http`, which is also a hook for Fastify. */
export type Middleware = (
	request: IncomingMessage | { raw: IncomingMessage },
	response: ServerResponse | { raw: ServerResponse },
	next: () => void,
) => void;

/** Throws if a function for Node's objects got a `Request` or Hono's context. `instead` names its counterpart. */
export function requireNode(response: unknown, instead: string): void {
	if (!('writeHead' in Object(response) || 'raw' in Object(response)))
		throw new TypeError(
			`this function takes Node's request and response; in Hono, Next.js and others with Request and Response, use ${instead}`,
		);
}

/** Gives `handle` Node's own objects in any framework, and the parsed body if there is one. */
export function middleware(
	instead: string,
	handle: (request: IncomingMessage, response: ServerResponse, next: () => void, body: unknown) => void,
): Middleware {
	return (request, response, next) => {
		requireNode(response, instead);
		watchRequest(request, response);
		handle(
			'rawHeaders' in request ? request : request.raw,
			'writeHead' in response ? response : response.raw,
			next,
			Reflect.get(request, 'body'),
		);
	};
}

/** A complete response, in the form that the table treaty_calls stores. */
export interface StoredResponse {
	status: number;
	headers: [string, string][];
	/** In base64. */
	body: string;
}

export function errorResponse(status: number, error: string, message: string): StoredResponse {
	return {
		status,
		headers: [['content-type', 'application/json']],
		body: Buffer.from(JSON.stringify({ error, message })).toString('base64'),
	};
}

/** Logs why a request must not report success, and returns its response. An SQL error may hold private data, so that has no cause. */
export function unfinishedResponse({ xid }: Scope, failure: Error): StoredResponse {
	warn(`failing a response in ${xid}: ${failure.message}; commit before responding`);
	return errorResponse(
		500,
		'Unfinished',
		`the request's work in ${xid} is still open or has failed; roll back, and see the service's log`,
	);
}

export const TOO_LARGE = errorResponse(500, 'TooLarge', 'the response exceeds the 1 MiB that can be stored; roll back');

export function sendStored(
	response: ServerResponse,
	{ status, headers, body }: StoredResponse,
	end: (body: Buffer) => unknown = response.end.bind(response),
): void {
	response.statusCode = status;
	setHeaders(response, headers);
	end(Buffer.from(body, 'base64'));
}

function setHeaders(response: ServerResponse, headers: [string, string][]): void {
	for (const [name] of headers) response.removeHeader(name);
	for (const [name, value] of headers) {
		const earlier = response.getHeader(name);
		response.setHeader(name, earlier === undefined ? value : [earlier, value].flat().map(String));
	}
}

/** Lists headers in any form that writeHead() takes. */
function headerPairs(headers: OutgoingHttpHeaders | unknown[]): [string, string][] {
	const list = Array.isArray(headers) ? headers : Object.entries(headers);
	const pairs = Array.isArray(list[0])
		? (list as unknown[][])
		: list.flatMap((name, i) => (i % 2 ? [] : [[name, list[i + 1]]]));
	return pairs.flatMap(([name, values]) =>
		[values].flat().map((value): [string, string] => [String(name), String(value)]),
	);
}

/** Applies the status text and the headers among the arguments of writeHead(). */
function applyHead(response: ServerResponse, args: unknown[]): void {
	for (const arg of args) {
		if (typeof arg === 'string') response.statusMessage = arg;
		else if (typeof arg === 'object' && arg) setHeaders(response, headerPairs(arg as OutgoingHttpHeaders));
	}
}

/** Call it at the start of a response. Returns the one to send instead, if the request has read without joining, or has had work refused. */
export function refusedResponse(unjoined: Unjoined, status: number): StoredResponse | undefined {
	if (status !== 401) cannotJoin(unjoined); // else a login check has answered before the route could join
	const { refusal } = unjoined;
	if (refusal) warn(refusal);
	return refusal && errorResponse(500, 'Refused', refusal.message);
}

/** Adds the receipt or the mark of a route that does not join, and cuts a stream whose receipt turns out to be wrong. */
export function giveEmptyReceipt(response: ServerResponse, unjoined: Unjoined): void {
	const inner = {} as Record<Method, (...args: unknown[]) => unknown>;
	let sent: [string, string][] | undefined;
	let replacement: StoredResponse | undefined;

	function intercept(method: Method, args: unknown[]): unknown {
		if (unjoined.superseded) return inner[method](...args);
		const ownStatus = method === 'writeHead' ? Number(args[0]) : response.statusCode;
		if (!replacement && !response.headersSent && (replacement = refusedResponse(unjoined, ownStatus))) {
			for (const name of response.getHeaderNames()) response.removeHeader(name);
			response.statusMessage &&= '';
			sendStored(response, replacement, inner.end);
		}
		if (method === 'end') unjoined.stage = 'responded';
		// Node calls writeHead() itself when it sends the first bytes.
		if (method === 'writeHead' && !(replacement && response.headersSent)) {
			const status = replacement?.status ?? ownStatus;
			if (!replacement) applyHead(response, args);
			for (const name of RESULT_HEADERS) response.removeHeader(name);
			setHeaders(response, (sent = unjoined.headers(status)));
			return inner.writeHead(status);
		}
		if (replacement) {
			const callback = args.at(-1);
			if (typeof callback === 'function') process.nextTick(callback);
			return method === 'write' || response;
		}
		const isCut =
			(method === 'end' || unjoined.refused) && sent && !response.writableEnded && unjoined.contradicts(sent);
		return isCut ? response.destroy() : inner[method](...args);
	}

	interceptMethods(response, inner, intercept);
}

/** Routes the response's methods to `intercept`, and keeps the present ones in `inner`. */
function interceptMethods(
	response: ServerResponse,
	inner: Record<Method, unknown>,
	intercept: (method: Method, args: unknown[]) => unknown,
): void {
	for (const method of METHODS) {
		inner[method] = (response[method] as (...args: unknown[]) => unknown).bind(response);
		Reflect.set(response, method, (...args: unknown[]) => intercept(method, args));
	}
}

/** What a callee may send. */
export interface Verdict {
	/** Why a success must become an error, or a stream must be cut. */
	failure: Error | undefined;
	/** An execution's receipt, its mark or its conflict. */
	headers: [string, string][];
}

/** Waits for a request's work before the start or the end of its response. A complete or failed response ends its execution. */
export async function conclude(
	scope: Scope,
	status: number,
	limitMs: number,
	isComplete = () => true,
): Promise<Verdict> {
	const { execution } = scope;
	const unfinished = status < 400 || execution?.holds(status) ? await scope.settle(limitMs, isComplete) : undefined;
	if (!execution) return { failure: unfinished, headers: [] };
	const receipt = unfinished ? undefined : execution.receipt(status, isComplete());
	let failure = status < 400 ? unfinished : undefined;
	if (execution.isStreaming && !receipt) failure = unfinished ?? new Error('its handler or its work has failed');
	if (failure) await execution.abort();
	else if (isComplete() || status >= 500) await execution.end();
	return {
		failure,
		headers: receipt ? [[RECEIPT_HEADER, receipt]] : [...execution.marks(), ...conflictHeaders(scope, status)],
	};
}

/** Replaces the application's headers with the verdict's. It may have copied a receipt from its own callee. */
export function withVerdict(headers: [string, string][], verdict: Verdict): [string, string][] {
	const replaced = [...RESULT_HEADERS, ...verdict.headers.map(([name]) => name.toLowerCase())];
	return [...headers.filter(([name]) => !replaced.includes(name.toLowerCase())), ...verdict.headers];
}

/**
 * Delays the start and the end of a response below 400, or of an execution's, until the scope has settled. If it does not,
 * the caller gets a 500, or a cut stream. With `store`, the whole response is held, and `store` returns the one to send.
 */
export function holdResponse(
	response: ServerResponse,
	scope: Scope,
	limitMs: number,
	store?: (complete: StoredResponse) => Promise<StoredResponse>,
): void {
	const inner = {} as Record<Method, (...args: unknown[]) => unknown>;
	let state: 'new' | 'held' | 'streaming' | 'released' | 'replaced' = 'new';
	let head: Omit<StoredResponse, 'body'>;
	let chunks: Buffer[] = [];
	let size = 0;
	let ended = false;
	let streamed = false;
	let flush = false;

	// Frameworks read these to learn whether the handler has responded.
	const pretend = (name: 'headersSent' | 'writableEnded') =>
		Object.defineProperty(response, name, { value: true, configurable: true });

	async function release(): Promise<void> {
		const verdict = await conclude(scope, head.status, limitMs, () => ended);
		const { failure } = verdict;
		let replacement = failure && unfinishedResponse(scope, failure);
		if (failure && streamed) return void response.destroy();
		if (scope.execution && !streamed) {
			head.headers = withVerdict(head.headers, verdict);
			for (const name of RESULT_HEADERS) response.removeHeader(name);
			if (scope.execution.isStreaming) {
				if (head.status < 400) response.once('close', () => void scope.execution?.abort());
				// With a length, the caller would not wait for the end.
				head.headers = head.headers.filter(([name]) => name !== 'content-length');
				response.removeHeader('content-length');
			}
		}
		if (store) {
			if (size > HOLD_MAX_BYTES) replacement ??= TOO_LARGE;
			replacement = await store(replacement ?? { ...head, body: Buffer.concat(chunks).toString('base64') });
		}
		for (const name of ['headersSent', 'writableEnded']) Reflect.deleteProperty(response, name);
		state = ended ? 'released' : 'streaming';
		if (replacement) {
			for (const name of response.getHeaderNames()) response.removeHeader(name);
			response.statusMessage &&= '';
			setHeaders(response, conflictHeaders(scope, replacement.status));
			sendStored(response, replacement, inner.end);
			state = 'replaced';
		} else {
			if (!streamed) {
				// An error handler may have changed the head meanwhile.
				response.statusCode = head.status;
				setHeaders(response, head.headers);
			}
			streamed = true;
			const body = chunks.length ? Buffer.concat(chunks) : undefined;
			if (ended) inner.end(body);
			else if (body) inner.write(body);
			else if (flush) inner.flushHeaders();
			else inner.writeHead(head.status);
		}
		chunks = [];
		if (!ended && size > HOLD_MAX_BYTES) response.emit('drain');
	}

	function intercept(method: Method, args: unknown[]): unknown {
		// Node calls writeHead() itself when it sends the first bytes.
		if (state === 'released' || (state === 'streaming' && method !== 'end')) return inner[method](...args);
		if (state === 'replaced' && method === 'writeHead' && !response.headersSent) return inner.writeHead(...args);
		const startsHold = state === 'new' || state === 'streaming';
		if (state === 'new') {
			const status = method === 'writeHead' ? Number(args[0]) : response.statusCode;
			if (status >= 400 && !store && !scope.execution) {
				state = 'released';
				if (!response.headersSent) setHeaders(response, conflictHeaders(scope, status));
				return inner[method](...args);
			}
			if (method === 'writeHead') applyHead(response, args);
			head = { status: (response.statusCode = status), headers: headerPairs(response.getHeaders()) };
			scope.closed = true;
			pretend('headersSent');
		}
		if (startsHold) state = 'held';
		const callback = args.find((arg) => typeof arg === 'function') as (() => void) | undefined;
		if (callback && method === 'end' && !response.writableFinished) response.once('finish', callback);
		else if (callback) process.nextTick(callback);

		if (state === 'held' && !ended) {
			const [data, encoding] = args;
			if (method !== 'writeHead' && (typeof data === 'string' || data instanceof Uint8Array)) {
				const chunk =
					typeof data === 'string'
						? Buffer.from(data, typeof encoding === 'string' ? (encoding as BufferEncoding) : 'utf8')
						: Buffer.from(data);
				size += chunk.length;
				if (!store || size <= HOLD_MAX_BYTES) chunks.push(chunk);
			}
			flush ||= method === 'flushHeaders';
			ended = method === 'end';
			if (ended) pretend('writableEnded');
			if (store ? ended : startsHold) {
				release().catch((error: unknown) => {
					warn(error);
					response.destroy();
				});
			}
		}
		return method === 'write' ? store !== undefined || state === 'replaced' || size <= HOLD_MAX_BYTES : response;
	}

	interceptMethods(response, inner, intercept);
}
