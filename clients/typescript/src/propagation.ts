// Carries the xid from one service to the next in HTTP headers.
import { COMPAT, type CompatLevel, processCompat, selectCompat } from './compat.js';
import { noteResponse, QUEUE_HEADER } from './conflict.js';
import { currentScope, currentXid, enterRequest, isXid } from './context.js';
import { RejectedError, warn } from './errors.js';
import {
	errorResponse,
	HOLD_MS,
	holdResponse,
	type Middleware,
	middleware,
	sendStored,
	type StoredResponse,
} from './hold.js';
import { Scope } from './scope.js';
import { watchBody } from './stream.js';
import type { Compat } from './types.js';

// libtreaty and Seata use the first. nginx and other servers drop names with an underscore, but pass the second.
const XID_HEADERS = ['TX_XID', 'TX-XID'];
const CREDENTIAL_HEADERS = ['authorization', 'cookie', 'host', 'proxy-authorization'];
const BODY_HEADERS = ['content-encoding', 'content-language', 'content-length', 'content-location', 'content-type'];

export const NO_XID = errorResponse(400, 'bad_request', 'this route needs an xid in TX_XID or TX-XID');

/** Returns the xid in a request's headers, if any, or the response to invalid ones. */
export function readXid(
	header: (name: string) => string | string[] | null | undefined,
): string | StoredResponse | undefined {
	const values = XID_HEADERS.flatMap((name) => header(name.toLowerCase()) ?? []).flatMap((value) => value.split(','));
	const [xid, ...others] = new Set(values.map((value) => value.trim()));
	if (xid === undefined || (others.length === 0 && isXid(xid))) return xid;
	return errorResponse(400, 'bad_request', 'TX_XID and TX-XID must hold one valid xid');
}

/**
 * Recognizes a request of tRPC's batch links. Other APIs may have the parameter `batch=1` too, so it also needs a
 * list of procedures or "trpc" in the path, or inputs that are keyed by position.
 */
function isTrpcBatch(url: string, body: unknown): boolean {
	const [, path, query] = /^(?:\w+:\/\/[^/]*)?([^?]*)\?(.*)/.exec(url.includes('batch=1') ? url : '') ?? [];
	if (path === undefined) return false;
	const parameters = new URLSearchParams(query);
	const inputs = parameters.get('input') ?? body;
	return (
		parameters.get('batch') === '1' &&
		(/,|%2C|trpc/i.test(path) || (typeof inputs === 'string' && inputs.startsWith('{"0":')))
	);
}

/** Other APIs have a field `query` too, so it must start as a GraphQL document does. A persisted query has only a hash. */
function isGraphqlOperation(item: unknown): boolean {
	const { query, extensions } = (item ?? {}) as { query?: unknown; extensions?: { persistedQuery?: unknown } | null };
	if (typeof query !== 'string') return extensions?.persistedQuery !== undefined;
	return /^\s*(?:(?:query|mutation|subscription|fragment)\b[^{]*\{|\{\s*[A-Za-z_.])/.test(query.replace(/#.*/g, ''));
}

/** Recognizes a JSON array of GraphQL operations, as text, as bytes or parsed. One operation counts, so that the fault shows without load. */
function isGraphqlBatch(body: unknown): boolean {
	if (body instanceof ArrayBuffer) body = new Uint8Array(body);
	if (body instanceof Uint8Array && body[0] === '['.charCodeAt(0)) body = new TextDecoder().decode(body);
	if (typeof body === 'string' && /^\s*\[/.test(body) && /"(?:query|persistedQuery)"/.test(body)) {
		try {
			body = JSON.parse(body);
		} catch {
			return false;
		}
	}
	return Array.isArray(body) && body.length > 0 && body.every(isGraphqlOperation);
}

const BATCH_REMEDIES = {
	tRPC: 'use splitLink() to send a call through httpLink()',
	GraphQL: 'send each operation by itself (in Apollo, with ApolloLink.split() and HttpLink)',
};
const warnedBatchKinds = new Set<string>();

/** Returns why a request must not run under the xid, if it is a batch. Below compat 0.6, it only warns. */
export function batchRefusal(xid: string, level: CompatLevel, url: string, body?: unknown): string | undefined {
	const kind = isTrpcBatch(url, body) ? 'tRPC' : isGraphqlBatch(body) && 'GraphQL';
	if (!kind) return undefined;
	const message = `a batched ${kind} request has the xid ${xid}, but its calls may belong to other transactions; ${BATCH_REMEDIES[kind]} whenever currentXid() is set`;
	// A refusal is logged too, because tRPC's client does not show the body of a foreign response.
	if (!warnedBatchKinds.has(kind)) warn(message);
	warnedBatchKinds.add(kind);
	return level >= COMPAT['0.6'] ? `refused: ${message}` : undefined;
}

/** The scope of each response that is held, since a request may pass `xidMiddleware()` twice. */
const heldResponses = new WeakMap<object, Scope>();

/** Middleware for the whole application: it binds each request to no transaction, and ignores its xid headers. */
export function publicMiddleware(): Middleware {
	return middleware('web.publicRoute()', (request, response, next) =>
		enterRequest(heldResponses.get(response), [request, response], next),
	);
}

/**
 * Middleware for the routes that join: it runs each request in the transaction that its headers name, or in none.
 * It responds with 400 to an invalid xid, and with `required` also to a request without one.
 *
 * With an xid, it holds a status below 400 until the request's writes are committed. If they fail, or are still
 * open after `holdMs` (default: 10,000), it responds with 500. An error response after a lock conflict is marked for the caller's `retry()`.
 * `compat` is the client's option of that name, for the request's calls and writes.
 */
export function xidMiddleware({
	required = false,
	holdMs = HOLD_MS,
	compat,
}: { required?: boolean; holdMs?: number; compat?: Compat } = {}): Middleware {
	const level = selectCompat(compat);
	return middleware('web.join()', (request, response, next) => {
		const xid = readXid((name) => request.headers[name]) ?? (required ? NO_XID : undefined);
		if (typeof xid === 'object') return sendStored(response, xid);
		if (xid !== undefined && !heldResponses.has(response)) {
			// Express removes a router's own path from `url`. `body` is set only behind a body parser.
			const { originalUrl, body } = request as { originalUrl?: string; body?: unknown };
			const refusal = batchRefusal(xid, level, originalUrl ?? request.url ?? '', body);
			if (refusal) return sendStored(response, errorResponse(400, 'bad_request', refusal));
			const scope = new Scope(xid, 'request', level);
			scope.queues = request.headers[QUEUE_HEADER] === xid;
			heldResponses.set(response, scope);
			holdResponse(response, scope, holdMs);
		}
		enterRequest(heldResponses.get(response), [request, response], next);
	});
}

/** Returns the headers that pass the caller's xid on, for any HTTP client. Send them only to your own services. */
export function xidHeaders(): Record<string, string> {
	const xid = currentXid();
	return xid === undefined ? {} : Object.fromEntries(XID_HEADERS.map((name) => [name, xid]));
}

/** Makes the caller's block or response wait for a call that may write. */
async function trackCall(call: Promise<Response>): Promise<Response> {
	const scope = currentScope();
	if (!scope || scope.ended || scope.compat03) return call;
	const finish = scope.start('a call to a service is still in flight');
	try {
		const response = watchBody(scope, await call);
		finish(response.status >= 400 && new Error(`a call to a service got status ${response.status}`));
		return response;
	} catch (error) {
		finish(error);
		throw error;
	}
}

/** Returns a `fetch` that sends the caller's xid to the listed origins, such as `http://stock:8080`, and to no others. */
export function xidFetch(origins: readonly string[], baseFetch?: typeof fetch): typeof fetch {
	const allowed = new Set(origins.map((origin) => new URL(origin).origin));
	if (allowed.has('null')) throw new TypeError('each origin must start with http:// or https://');
	return async (input, init = {}) => {
		const send = baseFetch ?? fetch;
		const xid = currentXid();
		if (xid === undefined) return send(input, init);

		const original = typeof input === 'object' && 'url' in input ? input : undefined;
		const headers = new Headers(init.headers ?? original?.headers);
		const redirect = init.redirect ?? original?.redirect ?? 'follow';
		const signal = init.signal ?? original?.signal;
		let url = new URL(original?.url ?? (input as string | URL));
		let method = init.method ?? original?.method ?? 'GET';
		let body = init.body ?? (original?.body ? await original.arrayBuffer() : null);
		const refusal =
			allowed.has(url.origin) && batchRefusal(xid, currentScope()?.compat ?? processCompat(), url.href, body);
		if (refusal) throw new RejectedError(refusal, { xid });
		// fetch would carry the headers to any origin, so redirects are followed here, by the rules of its standard.
		for (let hops = 0; hops <= 20; hops++) {
			for (const name of XID_HEADERS) {
				if (allowed.has(url.origin)) headers.set(name, xid);
				else headers.delete(name);
			}
			if (allowed.has(url.origin) && currentScope()?.queues) headers.set(QUEUE_HEADER, xid);
			else headers.delete(QUEUE_HEADER);
			const call = send(url, {
				...init,
				method,
				headers,
				body,
				...(signal && { signal }),
				redirect: redirect === 'follow' ? 'manual' : redirect,
			});
			const mayWrite = allowed.has(url.origin) && !/^(?:GET|HEAD|OPTIONS)$/i.test(method);
			const response = await (mayWrite ? trackCall(call) : call);
			if (allowed.has(url.origin)) noteResponse(currentScope(), response);
			const location = response.headers.get('location');
			if (redirect !== 'follow' || location === null || ![301, 302, 303, 307, 308].includes(response.status))
				return hops === 0 ? response : Object.defineProperty(response, 'redirected', { value: true });

			await response.body?.cancel();
			const target = new URL(location, url);
			if (!/^https?:$/.test(target.protocol)) throw new TypeError(`${url.origin} redirects to a URL that is not HTTP`);
			if (target.origin !== url.origin) CREDENTIAL_HEADERS.forEach((name) => headers.delete(name));
			if (response.status === 303 ? !/^HEAD$/i.test(method) : response.status < 303 && /^POST$/i.test(method)) {
				method = 'GET';
				body = null;
				BODY_HEADERS.forEach((name) => headers.delete(name));
			}
			url = target;
		}
		throw new TypeError(`${url.origin} redirects too often`);
	};
}
