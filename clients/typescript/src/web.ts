// The adapter for `Request` and `Response`: Hono, Next.js route handlers and the like. The rules are those of
// propagation.ts, hold.ts, once.ts and participant.ts, and two more:
//
// - A handler that throws, or returns no Response, never gets a status below 400, whatever the framework's error handler returns.
//   Only a call that may write and asks for a receipt gets that response, with the mark of a thrown decline.
// - A route that joins requires an xid by default.
import { createHash } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import type { Barrier } from './barrier.js';
import { conflictHeaders, noteError, QUEUE_HEADER } from './conflict.js';
import { currentScope, currentUnjoined, currentXid, withScope } from './context.js';
import {
	conclude,
	errorResponse,
	HOLD_MAX_BYTES,
	HOLD_MS,
	refusedResponse,
	type StoredResponse,
	TOO_LARGE,
	unfinishedResponse,
	withVerdict,
} from './hold.js';
import { NO_KEY, type Once } from './once.js';
import * as node from './participant.js';
import { batchRefusal, NO_XID, readXid } from './propagation.js';
import { AskedRequest, noteThrown, Unjoined } from './receipts/execution.js';
import { watchHono } from './receipts/frameworks.js';
import { CALL_HEADER } from './receipts/wire.js';
import type { SagaFunction } from './saga.js';
import { Scope } from './scope.js';
import type { OnceOptions } from './types.js';

/** The part of Hono's `Context` that the adapter uses. */
export interface Context {
	req: { raw: Request; arrayBuffer(): Promise<ArrayBuffer> };
	res: Response;
	finalized: boolean;
	error: Error | undefined;
}

/** Middleware for Hono. Elsewhere, `wrap()` applies it to a handler. */
export interface Middleware {
	(context: Context, next: () => Promise<void>): Promise<void>;
	wrap<R extends Request, Rest extends unknown[]>(
		handler: (request: R, ...rest: Rest) => Response | PromiseLike<Response>,
	): (request: R, ...rest: Rest) => Promise<Response>;
}

/** A route's handler, also in Hono. */
export interface Handler {
	(context: Context): Promise<Response>;
	(request: Request): Promise<Response>;
}

export interface RouteOptions {
	/** Receives a handler's error that the framework has not handled. The response is then a 500. Default: `console.error`. */
	onError?: ((error: unknown) => void) | undefined;
}

export interface JoinOptions extends RouteOptions {
	/** How long a response waits for the request's writes. Default: 10,000. */
	holdMs?: number | undefined;
	/** Serves a request without an xid as a public route does. Default: false. */
	optional?: boolean | undefined;
}

type Source = Context | Request;
/** Runs the handler, which may return anything in spite of its type. */
type Next = () => Promise<unknown>;

const requestOf = (source: Source) => ('req' in source ? source.req.raw : source);

/** The scope of each request that has joined, since it may pass more middleware. */
const joined = new WeakMap<Source, Scope>();
const watched = new WeakSet<Context>();

/** Returns the request's state if it asks for a receipt, which an outer middleware then no longer gives. */
function takeAsked(source: Source): AskedRequest | undefined {
	const { headers, method, url } = requestOf(source);
	if (!headers.has(CALL_HEADER)) return undefined;
	const { host, pathname } = new URL(url);
	const asked = AskedRequest.parse((name) => headers.get(name), host, method, pathname);
	if (asked && 'req' in source) asked.reached = watchHono(source);
	const outer = currentUnjoined();
	if (outer && outer.request.token === asked?.token) outer.superseded = true;
	return asked;
}

/** Hono catches a handler's error before `next()` returns, so a block around `next()` would commit. */
function failBlocksOnError(context: Context): void {
	if (watched.has(context)) return;
	watched.add(context);
	let caught = context.error;
	Object.defineProperty(context, 'error', {
		get: () => caught,
		set(error: Error | undefined) {
			caught = error;
			const scope = currentScope();
			if (error && scope?.kind === 'block') scope.lost ??= new Error('a handler threw an error, which Hono caught');
		},
	});
}

/** Runs the handler, and throws unless it returns a Response. Servers replace the global class, so `instanceof` cannot tell. */
async function responseOf(next: Next): Promise<Response> {
	const response = (await next()) as Partial<Response> | null | undefined;
	// Response.error() has the status 0.
	if (response?.status && typeof response.headers?.get === 'function') return response as Response;
	throw new TypeError(
		`the handler in ${currentXid()} returned no Response; check for a missing \`return\` or \`await next()\``,
	);
}

function middleware(name: string, around: (source: Source, next: Next) => Promise<Response>): Middleware {
	const forHono = (context: Context, next: () => Promise<void>) => {
		if (typeof next !== 'function' || !('req' in context))
			throw new TypeError(
				`${name} is middleware for Hono; wrap a handler of Request with its wrap(), and in Express use xidMiddleware() and its kin`,
			);
		failBlocksOnError(context);
		let inner: Response | undefined;
		// Until a handler has responded, `res` makes up an empty 200.
		return around(context, async () => (await next(), (inner = context.finalized ? context.res : undefined))).then(
			(response) => {
				if (response === inner) return;
				// Hono would copy the old response's headers into the new one.
				if (inner) Reflect.set(context, 'res', undefined);
				context.res = response;
			},
		);
	};
	const wrap: Middleware['wrap'] =
		(handler) =>
		(request, ...rest) =>
			around(request, async () => handler(request, ...rest));
	return Object.assign(forHono, { wrap });
}

function toResponse({ status, headers, body }: StoredResponse): Response {
	return new Response(body ? Buffer.from(body, 'base64') : null, { status, headers });
}

/** Copies a response, whose own headers may be immutable, and adds the mark of a lock conflict. */
function marked(scope: Scope, response: Response): Response {
	const marks = conflictHeaders(scope, response.status);
	if (marks.length === 0) return response;
	const headers = new Headers(response.headers);
	for (const [name, value] of marks) headers.set(name, value);
	return new Response(response.body, { status: response.status, statusText: response.statusText, headers });
}

function discard(response: Response): void {
	response.body?.cancel().catch(() => undefined);
}

/** Runs `work` in the scope. Any error gets a response of at least 400. */
async function respondIn(
	scope: Scope,
	source: Source,
	work: Next,
	{ onError = console.error }: RouteOptions,
): Promise<Response> {
	const earlier = 'req' in source ? source.error : undefined;
	try {
		const response = await withScope(scope, () => responseOf(work));
		const caught = 'req' in source ? source.error : undefined;
		if (caught === undefined || caught === earlier) return response;
		noteError(scope, caught);
		const asked = scope.execution?.request;
		if (asked) noteThrown(asked);
		const isDecline = asked?.thrown && asked.token.startsWith('w');
		if (response.status >= 400 || isDecline) return response;
		discard(response);
	} catch (error) {
		// The framework's own response would lack a conflict's mark, and Next.js turns some errors into redirects.
		noteError(scope, error);
		onError(error);
	}
	return toResponse(
		errorResponse(
			500,
			'Failed',
			`the handler in ${scope.xid} threw an error or returned no response; roll back, and see the service's log`,
		),
	);
}

/** Reads what a body has ready within one turn of the event loop. Only that tells a complete body from a stream. */
async function readAhead<Chunk extends { done: boolean; value?: Uint8Array | undefined }>(read: () => Promise<Chunk>) {
	const reads: Promise<Chunk>[] = [];
	const turn = setImmediate();
	// A complete body of any size is one chunk, so the first chunk does not count.
	for (let size = 0; size <= HOLD_MAX_BYTES;) {
		reads.push(read());
		const chunk = await Promise.race([reads.at(-1), turn]).catch(() => undefined);
		if (!chunk || chunk.done) return { reads, isComplete: chunk !== undefined };
		if (reads.length > 1) size += chunk.value?.length || 1;
	}
	return { reads, isComplete: false };
}

/**
 * Delays the start and the end of a response below 400, or of an execution's, until the scope has settled. If it does
 * not, the caller gets a 500, or a cut stream.
 */
async function hold(scope: Scope, response: Response, limitMs: number): Promise<Response> {
	const { status, statusText } = response;
	if (status >= 400 && !scope.execution) return response;
	const reader = (response.body as ReadableStream<Uint8Array> | null)?.getReader();
	// A stream may run its code only when it is read.
	const read = () => withScope(scope, () => reader!.read());
	const { reads, isComplete } = reader && scope.execution ? await readAhead(read) : { reads: [], isComplete: !reader };
	const verdict = await conclude(scope, status, limitMs, () => isComplete);
	if (verdict.failure) {
		reader?.cancel().catch(() => undefined);
		return toResponse(unfinishedResponse(scope, verdict.failure));
	}
	const headers = new Headers(scope.execution ? withVerdict([...response.headers], verdict) : response.headers);
	if (!reader) return scope.execution ? new Response(null, { status, statusText, headers }) : response;
	const body = new ReadableStream<Uint8Array>({
		async pull(controller) {
			const chunk = await (reads.shift() ?? read()).catch(async (error: unknown) => {
				await scope.execution?.abort();
				// Hono's server for Node takes a stream that fails at once for a complete one.
				await setImmediate();
				throw error;
			});
			if (!chunk.done) return controller.enqueue(chunk.value);
			const late = isComplete ? undefined : (await conclude(scope, status, limitMs)).failure;
			if (!late) return controller.close();
			unfinishedResponse(scope, late);
			controller.error(new Error(`the response in ${scope.xid} is cut, because its work is still open or has failed`));
		},
		cancel: (reason) => withScope(scope, () => reader.cancel(reason)),
	});
	// With a length, the caller would not wait for the end.
	headers.delete('content-length');
	return new Response(body, { status, statusText, headers });
}

/** Runs the handler in the scope that the request has, if any. An outer `join()` or the framework checks the result. */
const passOn = (source: Source, next: Next) => withScope(joined.get(source), next) as Promise<Response>;

/** Adds the receipt of a route that does not join, and cuts a stream whose receipt turns out to be wrong. */
async function respondUnjoined(source: Source, next: Next): Promise<Response> {
	const asked = joined.has(source) ? undefined : takeAsked(source);
	if (!asked) return passOn(source, next);
	const unjoined = new Unjoined(asked);
	const outer = currentUnjoined();
	if (outer?.superseded)
		Object.assign(unjoined, { hasRead: outer.hasRead, refused: outer.refused, refusal: outer.refusal });
	let response = (await withScope(unjoined, next)) as Response;
	if (unjoined.superseded || joined.has(source) || !response?.status) return response;
	if ('req' in source && source.error !== undefined) noteThrown(asked);
	const replacement = refusedResponse(unjoined, response.status);
	if (replacement) {
		discard(response);
		response = toResponse(replacement);
	}
	const { status, statusText } = response;
	const sent = unjoined.headers(status);
	const headers = withVerdict([...response.headers], { failure: undefined, headers: sent });
	if (!response.body) unjoined.stage = 'responded';
	const flush = async () => {
		unjoined.stage = 'responded';
		if (!unjoined.contradicts(sent)) return;
		await setImmediate();
		throw new Error(`the response of ${asked.route} is cut, because its handler or its work has failed`);
	};
	const body = withScope(unjoined, () => response.body?.pipeThrough(new TransformStream({ flush })));
	return new Response(body, { status, statusText, headers });
}

/** Binds a request to no transaction, and ignores its xid headers. In Hono, use it for the whole application. */
export function publicRoute(): Middleware {
	return middleware('web.publicRoute()', respondUnjoined);
}

/**
 * Runs a request in the transaction that its headers name, and by default responds with 400 if they name none.
 * It holds the response and marks a lock conflict as `xidMiddleware()` does.
 */
export function join(options: JoinOptions = {}): Middleware {
	return middleware('web.join()', async (source, next) => {
		if (joined.has(source)) return passOn(source, next);
		const xid = readXid((name) => requestOf(source).headers.get(name));
		if (xid === undefined) return options.optional ? respondUnjoined(source, next) : toResponse(NO_XID);
		if (typeof xid === 'object') return toResponse(xid);
		const refusal = batchRefusal(xid, requestOf(source).url);
		if (refusal) return toResponse(errorResponse(400, 'bad_request', refusal));
		const scope = new Scope(xid, 'request', takeAsked(source));
		scope.queues = requestOf(source).headers.get(QUEUE_HEADER) === xid;
		joined.set(source, scope);
		return marked(scope, await hold(scope, await respondIn(scope, source, next, options), options.holdMs ?? HOLD_MS));
	});
}

/** Hashes the body, and leaves it readable. A retry may change an upload's boundary, so the hash omits that. */
async function bodyDigest(source: Source): Promise<string> {
	const request = requestOf(source);
	let body = Buffer.from(
		await (request.bodyUsed && 'req' in source ? source.req : request.clone()).arrayBuffer(),
	).toString('latin1');
	const delimiter = /^multipart\//i.test(request.headers.get('content-type') ?? '') && /^--[^\r\n]+/.exec(body)?.[0];
	if (delimiter) body = body.replaceAll(delimiter, '--');
	return createHash('sha256').update(body, 'latin1').digest('hex');
}

async function toStored(response: Response): Promise<StoredResponse> {
	const chunks: Uint8Array[] = [];
	let size = 0;
	for await (const chunk of (response.body ?? []) as AsyncIterable<Uint8Array>) {
		if ((size += chunk.length) > HOLD_MAX_BYTES) return TOO_LARGE;
		chunks.push(chunk);
	}
	return { status: response.status, headers: [...response.headers], body: Buffer.concat(chunks).toString('base64') };
}

/** What `Once.middleware()` does. It goes inside `join()` and authentication. */
export function once(calls: Once, options: RouteOptions & OnceOptions = {}): Middleware {
	return middleware('web.once()', async (source, next) => {
		const { method, url, headers } = requestOf(source);
		const [xid, key] = [currentXid(), headers.get('idempotency-key')];
		if (options.optional && xid === undefined && !readXid((name) => headers.get(name)))
			return next() as Promise<Response>;
		if (xid === undefined || !key) return toResponse(NO_KEY);
		const { pathname, search } = new URL(url);
		const call = await calls.enter(xid, key, method, pathname + search, await bodyDigest(source));
		if ('status' in call) return toResponse(call);

		const { scope, store } = call;
		joined.set(source, scope);
		// An error of the body's stream is an error of the handler.
		const buffered = async () => toResponse(await toStored(await responseOf(next)));
		const complete = { ...(await toStored(await respondIn(scope, source, buffered, options))) };
		const verdict = await conclude(scope, complete.status, HOLD_MS);
		const { failure } = verdict;
		if (scope.execution) complete.headers = withVerdict(complete.headers, verdict);
		return marked(scope, toResponse(await store(failure ? unfinishedResponse(scope, failure) : complete)));
	});
}

function serve(handler: node.RequestHandler): Handler {
	const endpoint = Reflect.get(handler, node.ENDPOINT) as node.Endpoint;
	return async (source: Source) => {
		let request = requestOf(source);
		// Hono keeps a body that its middleware has read.
		if (request.bodyUsed && 'req' in source)
			request = new Request(request.url, {
				method: request.method,
				headers: request.headers,
				body: await source.req.arrayBuffer(),
			});
		return new Promise<Response>((resolve) => {
			endpoint(request, (status, json) => resolve(new Response(json, { status, headers: node.headersFor(status) })));
		});
	};
}

/** `participant()` for `Request` and `Response`. */
export function participant<Connection, Data = unknown>(
	barrier: Barrier<Connection>,
	handlers: node.Handlers<Connection, Data, Request>,
	options?: node.ParticipantOptions,
): Handler {
	return serve(node.participant(barrier, handlers as unknown as node.Handlers<Connection, Data>, options));
}

/** `checkBack()` for `Request` and `Response`. */
export function checkBack<Connection>(
	barrier: Barrier<Connection>,
	options?: Pick<node.ParticipantOptions, 'onError'>,
): Handler {
	return serve(node.checkBack(barrier, options));
}

/** The `handler()` of a saga as code, for `Request` and `Response`. */
export function saga<Connection>(
	code: SagaFunction<Connection>,
	barrier: Barrier<Connection>,
	options?: Omit<node.ParticipantOptions, 'requireTry'>,
): Handler {
	return serve(code.handler(barrier, options));
}
