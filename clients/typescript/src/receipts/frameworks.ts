// Learns from a web framework whether a response is its handler's result. A framework turns an error or a missing
// route into a response before any middleware sees it, and the application may give that response the status 200.
import * as diagnostics from 'node:diagnostics_channel';
import type { IncomingMessage } from 'node:http';
import type { Http2ServerRequest } from 'node:http2';
import { currentScope, currentUnjoined } from '../context.js';
import { warnOnce } from '../errors.js';
import { AskedRequest, noteThrown } from './execution.js';

/** The adapters of these protocols are middleware that stands for the handlers. */
const ADAPTER_PATH = /graphql|trpc/i;
const CATCH_ALL_PATH = /^[/{]*\*\w*\}?$/;

// The state is a property of Node's request, so that two installed copies of the package share it.
const WATCH = Symbol.for('treaty.watch');
interface Watch {
	asked: AskedRequest;
	inHandler: boolean;
	/** Only `hookNest()` sets it. */
	inController?: boolean;
}

type Next = (error?: unknown) => void;
interface ExpressRoute {
	path: unknown;
	stack?: { method?: string; handle: Next }[];
}
type RawRequest = IncomingMessage | Http2ServerRequest;
type NodeRequest = RawRequest & { [WATCH]?: Watch; originalUrl?: string; baseUrl?: string; route?: ExpressRoute };
type AnyRequest = RawRequest | { raw: RawRequest };

const rawOf = (request: AnyRequest): NodeRequest => ('rawHeaders' in request ? request : request.raw);

function note(request: AnyRequest, news: Partial<Watch>): void {
	Object.assign(rawOf(request)[WATCH] ?? {}, news);
}

/**
 * Says that the response is not the handler's result, so that the caller's transaction cannot commit on it. Call it
 * where your code answers an error with a success, unseen by the framework. The default is the current request.
 */
export function withholdReceipt(request?: AnyRequest): void {
	const asked = request ? watchRequest(request) : (currentScope()?.execution ?? currentUnjoined())?.request;
	if (asked) noteThrown(asked);
}

/** Returns a request's state if it asks for a receipt. The first call starts to watch its framework. */
export function watchRequest(request: AnyRequest, response?: object): AskedRequest | undefined {
	const raw = rawOf(request);
	if (raw[WATCH]) return raw[WATCH].asked;
	const { headers, method = '', originalUrl = raw.url ?? '' } = raw;
	const asked = AskedRequest.parse((name) => headers[name], headers.host ?? '', method, originalUrl);
	if (!asked) return undefined;
	const watch: Watch = (raw[WATCH] = { asked, inHandler: true });
	asked.reached = () => (watch.inController ?? watch.inHandler) || ADAPTER_PATH.test(raw.baseUrl ?? '');
	subscribe();
	if ('app' in raw && 'baseUrl' in raw) watchExpress(raw, watch);
	else if (response && 'is404' in request) watchFastify(request, response as FastifyReply, watch);
	return asked;
}

const leaveRoute = (request: AnyRequest, _response: unknown, next: Next) => {
	note(request, { inHandler: false });
	next();
};
const failRoute = (error: unknown, request: AnyRequest, _response: unknown, next: Next) => {
	withholdReceipt(request);
	next(error);
};
// By the mark, a copy of the package tells another copy's handler from the application's.
Object.assign(leaveRoute, { [WATCH]: true });
const watchedMethods = new WeakMap<ExpressRoute, Set<string>>();

/** Follows `request.route`, and appends two handlers to each route, which see a request leave it. */
function watchExpress(request: NodeRequest, watch: Watch): void {
	const method = request.method?.toLowerCase() ?? '';
	let current: ExpressRoute | undefined;
	const enter = (route: ExpressRoute | undefined) => {
		current = route;
		watch.inHandler = route !== undefined && !CATCH_ALL_PATH.test(String(route.path));
		// A handler for HEAD would hide that for GET.
		const append: unknown = route && method !== 'head' && Reflect.get(route, method);
		if (!route || typeof append !== 'function' || watchedMethods.get(route)?.has(method)) return;
		watchedMethods.set(route, new Set(watchedMethods.get(route)).add(method));
		append.call(route, leaveRoute, failRoute);
	};
	enter(request.route);
	Object.defineProperty(request, 'route', { get: () => current, set: enter, configurable: true, enumerable: true });
}

/** Since router 2.3, Express also announces each function that it runs. Only a route's last one is its handler. */
function onExpressLayer(message: unknown): void {
	const { req, handler, errorHandler } = message as { req: NodeRequest; handler: unknown; errorHandler?: boolean };
	const { [WATCH]: watch, route, method = '' } = req;
	if (watch && errorHandler) noteThrown(watch.asked);
	if (!watch || !route?.stack || method === 'HEAD') return;
	const own = route.stack.filter(
		(layer) =>
			(layer.method?.toUpperCase() ?? method) === method && layer.handle.length < 4 && !(WATCH in layer.handle),
	);
	watch.inHandler = handler === own.at(-1)?.handle && !CATCH_ALL_PATH.test(String(route.path));
}

interface FastifyReply {
	server?: { version?: string };
	send: (payload?: unknown) => unknown;
}

function watchFastify(request: { is404: unknown }, reply: FastifyReply, watch: Watch): void {
	// Since version 5, Fastify announces a handler's start.
	const announces = parseInt(reply.server?.version ?? '') >= 5;
	watch.inHandler = !announces && !request.is404;
	const { send } = reply;
	reply.send = (payload) => {
		if (payload instanceof Error) noteThrown(watch.asked);
		return send.call(reply, payload);
	};
}

let channels: diagnostics.Channel[] | undefined;

/** A subscriber makes the frameworks trace every request, so there is none until a caller asks for a receipt. */
function subscribe(): void {
	const requestOf = (message: unknown) => (message as { request: AnyRequest }).request;
	channels ??= Object.entries({
		'express.router.request:start': onExpressLayer,
		'fastify.request.handler:start': (message: unknown) => note(requestOf(message), { inHandler: true }),
		'fastify.request.handler:error': (message: unknown) => withholdReceipt(requestOf(message)),
	}).map(([name, listener]) => {
		const channel = diagnostics.channel(`tracing:${name}`);
		channel.subscribe(listener);
		return channel;
	});
}

const RESPONDER_INDEX = Symbol.for('treaty.responderIndex');
type HonoRoute = { method: string; path: string; handler: Next };
interface HonoContext {
	req: { routeIndex?: number; matchedRoutes?: HonoRoute[] };
	finalized: boolean;
	[RESPONDER_INDEX]?: number;
}

/** Returns a function that tells whether the innermost function that Hono has run is a route's handler. */
export function watchHono(target: { req: object; finalized: boolean }): () => boolean {
	const context: HonoContext = target;
	const request = context.req;
	if (request.routeIndex === undefined) return () => true;
	const innermost = () => Math.max(request.routeIndex ?? 0, context[RESPONDER_INDEX] ?? 0);
	if (context[RESPONDER_INDEX] === undefined) {
		context[RESPONDER_INDEX] = 0;
		let { finalized } = context;
		// Hono 5 sets the index back when next() returns, so note it whenever a function responds.
		// Its highest value would not do: every() counts its own functions in it.
		Object.defineProperty(context, 'finalized', {
			get: () => finalized,
			set(value: boolean) {
				finalized = value;
				context[RESPONDER_INDEX] = innermost();
			},
		});
	}
	return () => {
		const [last, ...unreached] = (request.matchedRoutes ?? routesOfHono5(request)).slice(innermost());
		if (!last || CATCH_ALL_PATH.test(last.path) || unreached.some(({ path }) => path === last.path)) return false;
		return last.method !== 'ALL' || last.handler.length < 2 || ADAPTER_PATH.test(last.path);
	};
}

/** Reads the router's result from a getter under an unnamed symbol, since the package cannot import `hono/route`. */
function routesOfHono5(request: object): HonoRoute[] {
	const result = Object.getOwnPropertySymbols(Object.getPrototypeOf(request))
		.map((symbol): unknown => Reflect.get(request, symbol))
		.find(Array.isArray) as [[[Next, HonoRoute]][]] | undefined;
	if (!result)
		warnOnce('hono', 'this version of Hono hides its routes, so only a write gets a receipt; use Hono 4 or 5');
	return result?.[0].map(([[, route]]) => route) ?? [];
}

interface Observer {
	next(value: unknown): void;
	error(error: unknown): void;
	complete(): void;
}
interface Observable {
	constructor: new (start: (observer: Observer) => unknown) => Observable;
	subscribe(observer: Observer): unknown;
}

/**
 * Makes a NestJS application give a receipt only if the controller's method has returned, whatever an exception
 * filter answers. Call it after adding your own global interceptors. It returns its argument.
 */
export function hookNest<T extends { use(middleware: unknown): unknown; useGlobalInterceptors(one: never): unknown }>(
	app: T,
): T {
	app.use((request: AnyRequest, _response: unknown, next: Next) => {
		if (watchRequest(request)) note(request, { inController: false });
		next();
	});
	const intercept = (context: { getType(): string; getArgs(): AnyRequest[] }, next: { handle(): Observable }) => {
		const request = context.getType() === 'http' ? context.getArgs()[0] : undefined;
		const result = next.handle();
		if (!request || !watchRequest(request)) return result;
		note(request, { inController: true });
		return new result.constructor((observer) =>
			result.subscribe({
				next: (value) => observer.next(value),
				complete: () => observer.complete(),
				error(error) {
					withholdReceipt(request);
					observer.error(error);
				},
			}),
		);
	};
	app.useGlobalInterceptors({ intercept } as never);
	return app;
}
