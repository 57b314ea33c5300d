// Requests to the coordinator: retries, failover between nodes, and what a failure says about the outcome.
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import * as http from 'node:http';
import * as https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import {
	ConflictError,
	type ErrorDetails,
	RejectedError,
	RolledBackError,
	type TreatyError,
	UnavailableError,
	UnknownOutcomeError,
} from './errors.js';
import { asString, parseObject, stringifyJson } from './json.js';
import { testMode } from './testing/stand-in.js';
import type { TreatyOptions } from './types.js';

const CONNECT_TIMEOUT_MS = 2000;
const RESPONSE_TIMEOUT_MS = 5000;
/**
 * treatyd rejects a body above http_body_max unread, and closes the connection. The failed write would then hide that
 * answer, so a body of this size waits for the server's consent.
 */
const CONSENT_BYTES_MIN = 64 << 10;
/** A gateway may ignore Expect. */
const CONSENT_TIMEOUT_MS = 1000;

export interface ApiRequest {
	/** What the request does, for error messages: "commit of XID". */
	action: string;
	path: string;
	/** A request without a body is a GET. A string is JSON already. */
	body?: object | string;
	/**
	 * What applying the request means for the caller. After `none` the caller has nothing to find out, `change`
	 * can end unknown, and `decision` is also unknown if the coordinator has no record of the transaction.
	 */
	effect: 'none' | 'change' | 'decision';
	xid?: string | undefined;
	idempotencyKey?: string | undefined;
	/** How long the coordinator was asked to wait before it responds. */
	waitMs?: number | undefined;
	signal?: AbortSignal | undefined;
}

type Attempt =
	| { status: number; headers: http.IncomingHttpHeaders; body: Record<string, unknown> | undefined }
	| { status: undefined; error: Error; sent: boolean };

function parseServers(servers: string | readonly string[]): string[] {
	const list = typeof servers === 'string' ? servers.split(',') : servers;
	return list.map((server) => {
		// The text is left out of the error, because it may hold a password.
		const origin = /^https?:\/\/[^/@?#\s]+(?=\/?$)/i.exec(server.trim())?.[0];
		if (!origin) throw new TypeError('a coordinator must be given as http://HOST:PORT or https://HOST:PORT');
		return new URL(origin).origin;
	});
}

/** Returns the origin that a standby redirects to, unless that would send the token without TLS. */
function redirectOrigin(from: string, location: string | undefined): string | undefined {
	try {
		const { protocol, origin } = new URL(location ?? '');
		return protocol === 'https:' || (protocol === 'http:' && from.startsWith('http:')) ? origin : undefined;
	} catch {
		return undefined;
	}
}

function retryAfterMs(attempt: Attempt): number {
	const seconds = attempt.status === undefined ? 0 : Number(attempt.headers['retry-after']);
	return seconds > 0 ? seconds * 1000 : 0;
}

/** Turns the last attempt into the error that tells the caller what is known. */
function toError(request: ApiRequest, last: Attempt, maybeApplied: boolean, knownXid: string | undefined): TreatyError {
	const problem = last.status === undefined ? undefined : last.body;
	const details: ErrorDetails = {
		xid: knownXid,
		code: asString(problem?.['code']),
		httpStatus: last.status,
		transactionStatus: asString(problem?.['transaction_status']),
		idempotencyKey: request.idempotencyKey,
		cause: last.status === undefined ? last.error : undefined,
	};
	const why = last.status === undefined ? last.error.message : (asString(problem?.['detail']) ?? `HTTP ${last.status}`);
	const stateKnown = details.code === 'wrong_state' && details.transactionStatus !== undefined;
	if (stateKnown && details.transactionStatus?.includes('Rollback'))
		return new RolledBackError(`${request.action} failed: ${why}`, details);

	const forgotten = request.effect === 'decision' && (last.status === 404 || last.status === 410);
	if (forgotten || (maybeApplied && request.effect !== 'none' && !stateKnown))
		return new UnknownOutcomeError(
			`the outcome of the ${request.action} is unknown; repeat only that request: ${why}`,
			details,
		);
	if (!isFinal(last))
		return new UnavailableError(`${request.action} failed; no coordinator is available: ${why}`, details);
	const conflict = ['lock_conflict', 'lock_timeout', 'deadlock'].includes(details.code ?? '');
	return new (conflict ? ConflictError : RejectedError)(`${request.action} failed: ${why}`, details);
}

/** Tells whether the coordinator rejected the request, so that a retry would get the same response. */
function isFinal(attempt: Attempt): boolean {
	return attempt.status !== undefined && attempt.status >= 400 && attempt.status < 500 && attempt.status !== 429;
}

const BEGIN_PATHS = ['transactions', 'sagas', 'messages'];
// All copies of @opentelemetry/api 1.x share these symbols. Importing that optional package would break bundlers.
const OTEL_API = Symbol.for('opentelemetry.js.api.1');
const OTEL_SPAN = Symbol.for('OpenTelemetry Context Key SPAN');

interface Span {
	spanContext(): { traceId: string; spanId: string; traceFlags?: number };
}

/** Returns the W3C header for OpenTelemetry's active span, if there is a valid one. */
function traceHeaders(): http.OutgoingHttpHeaders {
	const api = (globalThis as { [OTEL_API]?: { context?: { active(): { getValue(key: symbol): Span | undefined } } } })[
		OTEL_API
	];
	const span = api?.context?.active().getValue(OTEL_SPAN)?.spanContext();
	if (!span) return {};
	const traceparent =
		`00-${span.traceId}-${span.spanId}-${(span.traceFlags ?? 0).toString(16).padStart(2, '0')}`.toLowerCase();
	return /^00-(?!0+-)[\da-f]{32}-(?!0+-)[\da-f]{16}-[\da-f]{2}$/.test(traceparent) ? { traceparent } : {};
}

export class Transport {
	readonly #servers: string[];
	readonly #token: string | undefined;
	readonly #tokenFile: string | undefined;
	readonly #retryMs: number;
	// Idle connections close before treatyd would close them, which would make the next request ambiguous.
	readonly #http = new http.Agent({ keepAlive: true, timeout: 4000 });
	readonly #https: https.Agent;
	/** The node to try first: the one that responded last, if any did. */
	#leader: string | undefined;
	/** The first and the last attempt of a series that no coordinator has answered. */
	#outage: { first: number; last: number } | undefined;

	constructor(options: TreatyOptions) {
		const env = (name: string) => process.env[name] || undefined;
		const read = (file: string | undefined) => (file === undefined ? undefined : readFileSync(file));
		const given = options.coordinatorUrl?.length ? options.coordinatorUrl : undefined;
		this.#servers = parseServers(
			given ?? env('TREATY_COORDINATOR_URL') ?? env('TREATY_SERVER') ?? 'http://127.0.0.1:7091',
		);
		this.#token = options.token ?? (options.tokenFile === undefined ? env('TREATY_TOKEN') : undefined);
		this.#tokenFile = options.tokenFile ?? env('TREATY_TOKEN_FILE');
		this.#retryMs = options.retryMs ?? 30_000;
		if (!(this.#retryMs >= 0)) throw new TypeError('retryMs must be zero or more');
		const certFile = options.certFile ?? env('TREATY_CERT');
		this.#https = new https.Agent({
			keepAlive: true,
			timeout: 4000,
			ca: read(options.caFile ?? env('TREATY_CA_FILE')),
			cert: read(certFile),
			key: read(options.keyFile ?? env('TREATY_KEY') ?? certFile),
		});
	}

	/** Repeats the request until a node answers it or the retry time is over. Every success has an xid and a status. */
	async request<T extends { xid: string; status: string }>(request: ApiRequest): Promise<T> {
		request.signal?.throwIfAborted();
		const payload = typeof request.body === 'object' ? stringifyJson(request.body) : request.body;
		if (testMode.standIn) return testMode.standIn(request, payload) as T;
		const deadline = performance.now() + this.#retryMs;
		let origin = this.#leader ?? this.#servers[0]!;
		// Redirects do not move this position, so a standby that names a dead leader cannot hide other nodes.
		let position = this.#servers.indexOf(origin);
		let { xid } = request;
		let maybeApplied = false;
		let redirected = false;
		for (let failures = 0; ;) {
			const last = await this.#attempt(origin, request, payload);
			if (last.status === undefined) {
				maybeApplied ||= last.sent;
			} else if (last.status < 300 && asString(last.body?.['xid']) && asString(last.body?.['status'])) {
				this.#leader = origin;
				this.#outage = undefined;
				return last.body as T;
			} else {
				maybeApplied ||= last.status !== 307 && (last.status < 400 || last.status >= 500);
				xid ??= asString(last.body?.['xid']);
			}
			if (isFinal(last) || last.status === 429) this.#outage = undefined;
			if (isFinal(last)) {
				this.#leader = origin;
				throw toError(request, last, maybeApplied, xid);
			}

			// A redirect is followed at once. A second one in a row means that the nodes disagree, so it backs off.
			const leader = last.status === 307 ? redirectOrigin(origin, last.headers.location) : undefined;
			redirected = leader !== undefined && !redirected;
			if (leader !== undefined && redirected) {
				origin = leader;
				continue;
			}
			position = (position + 1) % this.#servers.length;
			origin = this.#servers[position]!;
			const backoffMs = Math.min(50 * 2 ** failures++, 1000) * (0.5 + Math.random() / 2);
			const delayMs = Math.max(backoffMs, retryAfterMs(last));
			const outageEnd = last.status === 429 || request.signal?.aborted ? Infinity : this.#noteOutage() + this.#retryMs;
			// If each new request waited in full, they would pile up in the application.
			const endsEarly =
				failures >= this.#servers.length &&
				BEGIN_PATHS.includes(request.path) &&
				(!maybeApplied || request.effect === 'none');
			const retry = performance.now() + delayMs < (endsEarly ? Math.min(deadline, outageEnd) : deadline);
			if (!retry || !(await sleep(delayMs, true, { signal: request.signal }).catch(() => false))) {
				this.#leader = origin;
				if (!maybeApplied || request.effect === 'none') request.signal?.throwIfAborted();
				throw toError(request, last, maybeApplied, xid);
			}
		}
	}

	/** Returns the outage's start. After a gap of the retry time, a failure starts a new outage. */
	#noteOutage(): number {
		const now = performance.now();
		const first = this.#outage && now - this.#outage.last < this.#retryMs ? this.#outage.first : now;
		this.#outage = { first, last: now };
		return first;
	}

	async #authorization(): Promise<http.OutgoingHttpHeaders> {
		const token = this.#token ?? (this.#tokenFile && (await readFile(this.#tokenFile, 'utf8')).trim().split(/\s/)[0]);
		if (token?.includes('\uFFFD'))
			throw new Error(`the token file ${this.#tokenFile} is UTF-16 or in another encoding; save it as UTF-8`);
		return token ? { authorization: `Bearer ${token}` } : {};
	}

	async #attempt(origin: string, request: ApiRequest, payload: string | undefined): Promise<Attempt> {
		let headers: http.OutgoingHttpHeaders;
		try {
			headers = await this.#authorization();
		} catch (error) {
			// treatyd replaces its token file when it restarts.
			return { status: undefined, error: error as Error, sent: false };
		}
		if (payload !== undefined) headers['content-type'] = 'application/json';
		if (request.idempotencyKey !== undefined) headers['idempotency-key'] = request.idempotencyKey;
		if (BEGIN_PATHS.includes(request.path)) Object.assign(headers, traceHeaders());
		const size = Buffer.byteLength(payload ?? '');
		const needsConsent = size >= CONSENT_BYTES_MIN;
		if (needsConsent) Object.assign(headers, { expect: '100-continue', 'content-length': size });
		const secure = origin.startsWith('https:');
		const outgoing = (secure ? https : http).request(`${origin}/api/v1/${request.path}`, {
			method: payload === undefined ? 'GET' : 'POST',
			agent: secure ? this.#https : this.#http,
			headers,
			signal: request.signal,
		});
		return new Promise((resolve) => {
			let sent = false;
			const expire = (ms: number, what: string) =>
				setTimeout(() => outgoing.destroy(new Error(`no ${what} ${origin} within ${ms} ms`)), ms);
			let timer = expire(CONNECT_TIMEOUT_MS, 'connection to');
			let consentTimer: NodeJS.Timeout | undefined;
			const sendBody = () => {
				if (!outgoing.writableEnded) outgoing.end(payload);
			};
			const finish = (attempt: Attempt) => {
				clearTimeout(timer);
				clearTimeout(consentTimer);
				if (!outgoing.writableEnded) outgoing.destroy();
				resolve(attempt);
			};
			const fail = (error: Error) => finish({ status: undefined, error, sent });
			const connected = () => {
				sent = true;
				clearTimeout(timer);
				timer = expire(RESPONSE_TIMEOUT_MS + (request.waitMs ?? 0), 'response from');
				if (needsConsent) consentTimer = setTimeout(sendBody, CONSENT_TIMEOUT_MS);
			};
			outgoing.on('error', fail);
			outgoing.on('socket', (socket) => {
				if (outgoing.reusedSocket || !socket.connecting) connected();
				else socket.once(secure ? 'secureConnect' : 'connect', connected);
			});
			outgoing.on('response', (response) => {
				let text = '';
				response.setEncoding('utf8').on('error', fail);
				response.on('data', (chunk: string) => (text += chunk));
				response.on('end', () =>
					finish({ status: response.statusCode ?? 500, headers: response.headers, body: parseObject(text) }),
				);
			});
			if (needsConsent) outgoing.on('continue', sendBody);
			else sendBody();
		});
	}
}
