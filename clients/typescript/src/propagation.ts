// Carries the xid from one service to the next in HTTP headers.
import type { ServerResponse } from 'node:http';
import { waitAtMost } from './branch.js';
import { noteResponse, QUEUE_HEADER } from './conflict.js';
import { currentScope, currentUnjoined, currentXid, enterRequest, isUnbound, isXid } from './context.js';
import { RejectedError, warn, warnOnce } from './errors.js';
import {
	errorResponse,
	giveEmptyReceipt,
	HOLD_MS,
	holdResponse,
	type Middleware,
	middleware,
	sendStored,
	type StoredResponse,
} from './hold.js';
import { callsAsParticipant, ServiceCall } from './receipts/call.js';
import { checkUnlistedCall } from './receipts/escape.js';
import { type AskedRequest, Unjoined } from './receipts/execution.js';
import { watchRequest } from './receipts/frameworks.js';
import { CALL_HEADER, listNoReceipts, READ_ONLY_HEADER } from './receipts/wire.js';
import { Scope } from './scope.js';
import { isMockResponse } from './testing/stand-in.js';
import { watchBody } from './stream.js';

// libtreaty and Seata use the first. nginx and other servers drop names with an underscore, but pass the second.
const XID_HEADERS = ['TX_XID', 'TX-XID'];
const CREDENTIAL_HEADERS = ['authorization', 'cookie', 'host', 'proxy-authorization'];
const BODY_HEADERS = ['content-encoding', 'content-language', 'content-length', 'content-location', 'content-type'];
/** How long a call under `withXid()` waits for its response to end, and for its keys to be closed. */
const BINDING_WAIT_MS = 10_000;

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

/** Returns why a request must not run under the xid, if it is a batch. */
export function batchRefusal(xid: string, url: string, body?: unknown): string | undefined {
	const kind = isTrpcBatch(url, body) ? 'tRPC' : isGraphqlBatch(body) && 'GraphQL';
	if (!kind) return undefined;
	const message = `a batched ${kind} request has the xid ${xid}, but its calls may belong to other transactions; ${BATCH_REMEDIES[kind]} whenever currentXid() is set`;
	// The refusal is logged too, because tRPC's client does not show the body of a foreign response.
	warnOnce(kind, message);
	return `refused: ${message}`;
}

/** The scope of each response that is held, since a request may pass `xidMiddleware()` twice. */
const heldResponses = new WeakMap<object, Scope>();
const unjoinedResponses = new WeakMap<object, Unjoined>();

/** Returns the scope of a request that has joined, or else its execution if it asks for a receipt. */
function contextOf(response: ServerResponse, asked: AskedRequest | undefined) {
	const known = heldResponses.get(response) ?? unjoinedResponses.get(response);
	if (known || !asked) return known;
	const unjoined = new Unjoined(asked);
	unjoinedResponses.set(response, unjoined);
	giveEmptyReceipt(response, unjoined);
	return unjoined;
}

/** Middleware for the whole application: it binds each request to no transaction, and ignores its xid headers. */
export function publicMiddleware(): Middleware {
	return middleware('web.publicRoute()', (request, response, next) =>
		enterRequest(contextOf(response, watchRequest(request)), [request, response], next),
	);
}

/**
 * Middleware for the routes that join: it runs each request in the transaction that its headers name, or in none.
 * It responds with 400 to an invalid xid, and with `required` also to a request without one.
 *
 * With an xid, it holds a status below 400 until the request's writes are committed. If they fail, or are still
 * open after `holdMs` (default: 10,000), it responds with 500. An error response after a lock conflict is marked for the caller's `retry()`.
 */
export function xidMiddleware(options: { required?: boolean; holdMs?: number } = {}): Middleware {
	const { required = false, holdMs = HOLD_MS } = options;
	return middleware('web.join()', (request, response, next) => {
		const xid = readXid((name) => request.headers[name]) ?? (required ? NO_XID : undefined);
		if (typeof xid === 'object') return sendStored(response, xid);
		if (xid !== undefined && !heldResponses.has(response)) {
			// Express removes a router's own path from `url`. `body` is set only behind a body parser.
			const { originalUrl, body } = request as { originalUrl?: string; body?: unknown };
			const refusal = batchRefusal(xid, originalUrl ?? request.url ?? '', body);
			if (refusal) return sendStored(response, errorResponse(400, 'bad_request', refusal));
			const unjoined = unjoinedResponses.get(response) ?? currentUnjoined();
			if (unjoined && unjoined.request === watchRequest(request)) unjoined.superseded = true;
			const scope = new Scope(xid, 'request', watchRequest(request));
			scope.queues = request.headers[QUEUE_HEADER] === xid;
			heldResponses.set(response, scope);
			holdResponse(response, scope, holdMs);
		}
		enterRequest(contextOf(response, watchRequest(request)), [request, response], next);
	});
}

/** Returns the headers that pass the caller's xid on, for any HTTP client. Send them only to your own services. They ask for no receipt. */
export function xidHeaders(): Record<string, string> {
	const xid = currentXid();
	const scope = currentScope();
	if (scope?.execution) {
		// The call may write unseen, so the execution needs its own key.
		const finish = scope.start('the key of a receipt is not open yet');
		const { opened } = scope.execution.claim();
		void opened.catch((error: Error) => (scope.lost ??= error)).then(() => finish());
	}
	return xid === undefined ? {} : Object.fromEntries(XID_HEADERS.map((name) => [name, xid]));
}

/** Sends a call to a listed service, takes its receipt, and makes its scope wait for it if it may write. Its caller `follows` redirects. */
async function trackCall(call: ServiceCall, send: () => Promise<Response>, follows = false): Promise<Response> {
	if (call.refusal) throw call.refusal;
	const scope = call.scope?.ended ? undefined : call.scope;
	const isWork = call.writes && scope !== undefined;
	const finish = isWork ? scope.start('a call to a service is still in flight') : undefined;
	try {
		if (call.opened) await call.opened;
		const response = await send();
		if (isMockResponse(response)) {
			finish?.(false);
			return response;
		}
		noteResponse(call.scope, response.headers);
		const isResent = follows && [307, 308].includes(response.status) && response.headers.has('location');
		const keys = await call.check(response.status < 400 && !isResent, response.headers).catch((error: unknown) => {
			if (response.body instanceof ReadableStream) response.body.cancel().catch(() => undefined);
			throw error;
		});
		if (!isWork && keys.length === 0) return response;

		const finishBody = scope?.startStream(isWork);
		let watched = response;
		const ended = new Promise<void>((resolve) => {
			watched = watchBody(response, async (isWhole) => {
				if (isWhole) await call.accept(keys).catch(warn);
				else if (isWork) scope.lost ??= new Error('the response of a call to a service was cut');
				finishBody?.();
				resolve();
			});
		});
		// No scope makes the commit wait, and the application need not read the body.
		if (!call.scope) await waitAtMost(BINDING_WAIT_MS, ended);
		else if (!response.ok) await ended;
		finish?.(response.status >= 400 && new Error(`a call to a service got status ${response.status}`));
		return watched;
	} catch (error) {
		finish?.(error);
		throw error;
	}
}

/** Returns a `fetch` that sends the caller's xid to the listed origins, such as `http://stock:8080`, and to no others. */
export function xidFetch(origins: readonly string[], baseFetch?: typeof fetch): typeof fetch {
	const allowed = new Set(origins.map((origin) => new URL(origin).origin));
	if (allowed.has('null')) throw new TypeError('each origin must start with http:// or https://');
	listNoReceipts();
	return async (input, init = {}) => {
		const send = baseFetch ?? fetch;
		const xid = currentXid();
		const original = typeof input === 'object' && 'url' in input ? input : undefined;
		let method = init.method ?? original?.method ?? 'GET';
		if (xid === undefined) {
			// `baseFetch` may take relative URLs.
			const text = original?.url ?? (input as string | URL).toString();
			const target =
				(isUnbound() || currentUnjoined() || callsAsParticipant()) && /^https?:/i.test(text) && new URL(text);
			if (!target || !allowed.has(target.origin)) return send(input, init);
			if (isUnbound())
				return trackCall(new ServiceCall(method, target.origin + target.pathname), () => send(input, init));
		}

		const headers = new Headers(init.headers ?? original?.headers);
		const redirect = init.redirect ?? original?.redirect ?? 'follow';
		const signal = init.signal ?? original?.signal;
		let url = new URL(original?.url ?? (input as string | URL));
		let body = init.body ?? (original?.body ? await original.arrayBuffer() : null);
		const refusal = xid !== undefined && allowed.has(url.origin) && batchRefusal(xid, url.href, body);
		if (refusal) throw new RejectedError(refusal, { xid });
		// fetch would carry the headers to any origin, so redirects are followed here, by the rules of its standard.
		for (let hops = 0; hops <= 20; hops++) {
			const call = allowed.has(url.origin) ? new ServiceCall(method, url.origin + url.pathname) : undefined;
			if (!call) checkUnlistedCall(method, url);
			const set = (name: string, value: string | undefined) =>
				value ? headers.set(name, value) : headers.delete(name);
			for (const name of XID_HEADERS) set(name, call?.xid);
			set(QUEUE_HEADER, call?.scope?.queues ? xid : undefined);
			set(CALL_HEADER, call?.token);
			set(READ_ONLY_HEADER, call?.readOnly);
			const sendHop = () =>
				send(url, {
					...init,
					method,
					headers,
					body,
					...(signal && { signal }),
					redirect: redirect === 'follow' ? 'manual' : redirect,
				});
			const response = await (call ? trackCall(call, sendHop, redirect === 'follow') : sendHop());
			if (isMockResponse(response)) return response;
			const location = response.headers.get('location');
			if (redirect !== 'follow' || location === null || ![301, 302, 303, 307, 308].includes(response.status))
				return hops === 0 ? response : Object.defineProperty(response, 'redirected', { value: true });

			await response.body?.cancel();
			const target = new URL(location, url);
			if (!/^https?:$/.test(target.protocol)) throw new TypeError(`${url.origin} redirects to a URL that is not HTTP`);
			// Another origin, such as a login service, is not asked for a receipt.
			if (!allowed.has(target.origin)) await call?.check(true, response.headers);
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
