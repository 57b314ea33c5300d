// Interceptors that pass the xid through @grpc/grpc-js. They are the entry point `treaty/grpc`, so that the rest of
// the package loads without that library.
import * as grpc from '@grpc/grpc-js';
import { conflictHeaders, noteResponse, QUEUE_HEADER } from '../conflict.js';
import { bindCallback, checkAnswer, currentScope, currentXid, withScope } from '../context.js';
import { warn } from '../errors.js';
import { conclude, HOLD_MS } from '../hold.js';
import { readXid } from '../propagation.js';
import { ServiceCall } from '../receipts/call.js';
import { AskedRequest, Unjoined } from '../receipts/execution.js';
import { CALL_HEADER, listNoReceipts, READ_ONLY_HEADER, RESULT_HEADERS } from '../receipts/wire.js';
import { Scope } from '../scope.js';

// An older server would ignore its option `interceptors`.
if (!Reflect.get(grpc, 'ServerInterceptingCall')) throw new Error('treaty/grpc needs @grpc/grpc-js 1.10 or later');

const XID_KEYS = ['tx_xid', 'tx-xid'];
const WARNINGS_MAX = 100;
/** The rules for conflicts and receipts go by HTTP statuses. */
const httpStatus = (code: grpc.status) => (code === grpc.status.OK ? 200 : 500);
/** These are not the application's calls, and write nothing. */
const BUILT_IN_SERVICE = /^\/grpc\.(?:health|reflection|channelz)\./;

type ServerCall = grpc.ServerInterceptingCallInterface;
type ServerStatus = Parameters<ServerCall['sendStatus']>[0];

/** A call, which is its caller's work until its status arrives. */
class OutgoingCall extends grpc.InterceptingCall {
	// An earlier interceptor may start the call from another context, and Node emits the events in that of the socket.
	readonly #xid = currentXid();
	readonly #scope = currentScope();
	readonly #asCaller = bindCallback((work: () => void) => work());

	constructor(
		next: ReturnType<grpc.NextCall>,
		private readonly method: grpc.InterceptorOptions['method_definition'],
		private readonly call: ServiceCall | undefined,
	) {
		// The call starts at once, so that its deadline applies, but its requests wait for the execution's key.
		const whenOpen = (send: () => void) =>
			void call?.opened?.then(send, (error: Error) =>
				next.cancelWithStatus(grpc.status.FAILED_PRECONDITION, error.message),
			);
		super(next, call?.opened && { sendMessage: (message, send) => whenOpen(() => send(message)), halfClose: whenOpen });
	}

	override start(given: grpc.Metadata, listener?: Partial<grpc.InterceptingListener>): void {
		const { call } = this;
		if (call?.refusal) {
			const [code, details] = [grpc.status.FAILED_PRECONDITION, call.refusal.message];
			this.cancelWithStatus(code, details);
			const status = { code, details, metadata: new grpc.Metadata() };
			return process.nextTick(this.#asCaller, () => listener?.onReceiveStatus?.(status));
		}
		// The application may share its metadata between calls, or forward that of another transaction.
		const metadata = given.clone();
		for (const key of [...XID_KEYS, QUEUE_HEADER]) {
			if (this.#xid !== undefined && (key !== QUEUE_HEADER || this.#scope?.queues)) metadata.set(key, this.#xid);
			else metadata.remove(key);
		}
		if (call?.token) metadata.set(CALL_HEADER, call.token);
		else metadata.remove(CALL_HEADER);
		if (call?.readOnly) metadata.set(READ_ONLY_HEADER, call.readOnly);
		else metadata.remove(READ_ONLY_HEADER);
		const { path, requestStream, responseStream } = this.method;
		const isStream = requestStream || responseStream;
		// After the block's end there is no work, and the callee can register no write.
		const scope = this.#scope?.ended ? undefined : this.#scope;
		const finish = isStream ? scope?.startStream() : scope?.start(`a call to ${path} is still in flight`);
		const end = (status: grpc.StatusObject) => {
			let failure: Error | undefined;
			if (scope && status.code !== grpc.status.OK) {
				failure = new Error(`${isStream ? 'the stream' : 'a call to'} ${path} ended with ${grpc.status[status.code]}`);
				if (isStream) scope.lost ??= failure;
			}
			finish?.(failure);
			this.#asCaller(() => listener?.onReceiveStatus?.(status));
		};
		super.start(metadata, {
			onReceiveMetadata: (headers) => this.#asCaller(() => listener?.onReceiveMetadata?.(headers)),
			onReceiveMessage: (message) => this.#asCaller(() => listener?.onReceiveMessage?.(message)),
			onReceiveStatus: (status) => {
				const headers = { get: (key: string) => status.metadata.get(key)[0]?.toString() ?? null };
				noteResponse(scope, headers);
				if (!call?.token) return end(status);
				const isOk = status.code === grpc.status.OK;
				void call
					.check(isOk, headers)
					.then((keys) => call.accept(isOk ? keys : []))
					.then(
						() => status,
						(error: Error) => ({ ...status, code: isOk ? grpc.status.ABORTED : status.code, details: error.message }),
					)
					// An exception in the application's callback stays an uncaught one.
					.then((checked) => process.nextTick(end, checked));
			},
		});
	}

	override sendMessageWithContext(
		...[context, message]: Parameters<grpc.InterceptingCall['sendMessageWithContext']>
	): void {
		const { callback } = context;
		super.sendMessageWithContext(
			callback ? { ...context, callback: (error) => this.#asCaller(() => callback(error)) } : context,
			message,
		);
	}
}

/**
 * Returns a client's interceptor that sends the caller's xid. Use it only for your own services.
 * A block waits for each call's status, and rolls back unless each of its streams has ended with OK.
 */
export function clientInterceptor(): grpc.Interceptor {
	listNoReceipts();
	return (options, nextCall) => {
		const { path } = options.method_definition;
		const call = BUILT_IN_SERVICE.test(path) ? undefined : new ServiceCall('RPC', path);
		return new OutgoingCall(nextCall(options), options.method_definition, call);
	};
}

class IncomingCall extends grpc.ServerInterceptingCall {
	#scope: Scope | Unjoined | undefined;
	/** The scope in which the handler sent its last message. grpc-js sends the status from another context. */
	#sender: Scope | undefined;
	#isHeld = false;
	#hasFailed = false;

	constructor(
		next: ServerCall,
		private readonly method: { path: string; responseStream: boolean },
		/** Returns the call's scope or execution, if it has one, or the reason to refuse it. */
		private readonly admit: (metadata: grpc.Metadata) => Scope | Unjoined | string | undefined,
		private readonly holdMs: number,
	) {
		super(next);
	}

	override start(listener: Parameters<ServerCall['start']>[0]): void {
		super.start({
			onReceiveMetadata: (metadata) => {
				const scope = this.admit(metadata);
				if (typeof scope === 'string')
					return this.sendStatus({ code: grpc.status.FAILED_PRECONDITION, details: scope });
				withScope((this.#scope = scope), () => listener.onReceiveMetadata(metadata));
			},
			onReceiveMessage: (message) => withScope(this.#scope, () => listener.onReceiveMessage(message)),
			onReceiveHalfClose: () => withScope(this.#scope, () => listener.onReceiveHalfClose()),
			onCancel: () => withScope(this.#scope, () => listener.onCancel()),
		});
	}

	override sendMessage(message: unknown, callback: () => void): void {
		// A single reply reports success.
		if (this.#scope?.kind === 'request' && !this.method.responseStream) this.#scope.closed = true;
		this.#sender = currentScope();
		if (this.#scope?.kind === 'unjoined' && this.#scope.refused) return withScope(this.#scope, callback);
		super.sendMessage(message, () => withScope(this.#scope, callback));
	}

	override sendStatus(status: ServerStatus): void {
		const scope = this.#scope;
		checkAnswer(this.#sender ?? currentScope());
		if (!scope) return super.sendStatus(status);
		if (scope.kind === 'unjoined') {
			scope.stage = 'responded';
			const { refusal } = scope;
			if (refusal) {
				warn(refusal);
				status = { code: grpc.status.INTERNAL, details: refusal.message };
			}
			return this.#send(status, scope.headers(httpStatus(status.code)));
		}
		if (status.code !== grpc.status.OK) return this.#fail(scope, status);
		if (this.#isHeld) return;
		this.#isHeld = true;
		conclude(scope, httpStatus(status.code), this.holdMs)
			.then(({ failure, headers }) => {
				if (this.#hasFailed) return;
				if (!failure) return this.#send(status, headers);
				// The cause stays in the log, because an SQL error may hold private data.
				warn(`failing ${this.method.path} in ${scope.xid}: ${failure.message}; commit before responding`);
				const details = `the call's work in ${scope.xid} is still open or has failed; roll back, and see the service's log`;
				this.#fail(scope, { code: grpc.status.INTERNAL, details });
			})
			.catch(warn);
	}

	#fail(scope: Scope, status: ServerStatus): void {
		this.#hasFailed = true;
		const send = () => this.#send(status, conflictHeaders(scope, httpStatus(status.code)));
		if (!scope.execution || scope.ended) send();
		else conclude(scope, httpStatus(status.code), this.holdMs).then(send).catch(warn);
	}

	#send(status: ServerStatus, trailers: [string, string][]): void {
		const metadata = status.metadata?.clone() ?? new grpc.Metadata();
		// The application may forward the trailers of its own callee.
		for (const key of RESULT_HEADERS) metadata.remove(key);
		for (const [key, value] of trailers) metadata.set(key, value);
		super.sendStatus({ ...status, metadata });
	}
}

/** A method's name is `/package.Service/Method`, or `/package.Service/` for all of its methods. */
export interface ServerInterceptorOptions {
	/** The methods that answer FAILED_PRECONDITION to a call without an xid. */
	join: readonly string[];
	/** The methods that run such a call outside. */
	mayJoin?: readonly string[];
	/** Limits the wait of the status OK for uncommitted writes. The default is 10,000. */
	holdMs?: number;
}

/**
 * Returns a server's interceptor that runs the listed methods in their caller's transaction, and all others outside.
 * It holds the status OK until the call's writes are committed, and sends INTERNAL if they are not. An error after a
 * lock conflict is marked for the caller's `retry()`. List it last.
 */
export function serverInterceptor(options: ServerInterceptorOptions): grpc.ServerInterceptor {
	const { join, mayJoin = [], holdMs = HOLD_MS } = options;
	for (const name of [...join, ...mayJoin]) {
		if (!/^\/[^/*]+\/[^/*]*$/.test(name))
			throw new TypeError(`${JSON.stringify(name)} is not of the form /package.Service/Method or /package.Service/`);
	}
	const warned = new Set<string>();

	function admit(path: string, metadata: grpc.Metadata): Scope | Unjoined | string | undefined {
		const asked = AskedRequest.parse((key) => metadata.get(key).join(), '', 'RPC', path);
		const unjoined = asked && new Unjoined(asked);
		if (unjoined) unjoined.stage = 'cannot join';
		const isIn = (names: readonly string[]) => names.includes(path) || names.includes(path.replace(/[^/]*$/, ''));
		const xid = readXid((key) => metadata.get(key).map(String));
		if (xid === undefined) {
			const advice = "the caller must be in one, and use Treaty's client interceptor";
			return isIn(join)
				? `${path} needs a global transaction, but the call has no tx-xid metadata; ${advice}`
				: unjoined;
		}
		if (!isIn(join) && !isIn(mayJoin)) {
			if (!asked && !warned.has(path) && warned.size < WARNINGS_MAX) {
				warned.add(path);
				warn(`${path} got an xid, but is not listed to join, so a rollback will not undo its writes`);
			}
			return unjoined;
		}
		if (typeof xid !== 'string') return 'the metadata tx-xid and tx_xid must name one xid, as host:port:number';
		const scope = new Scope(xid, 'request', asked);
		scope.queues = metadata.get(QUEUE_HEADER).includes(xid);
		return scope;
	}

	return (method, call) => new IncomingCall(call, method, (metadata) => admit(method.path, metadata), holdMs);
}
