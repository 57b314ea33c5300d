// Options and results. Their members are those of the HTTP API in camel case, and ids are strings.

type Optional<T> = { [K in keyof T]?: T[K] | undefined };

/** The options of `new Treaty()`. @interface */
export type TreatyOptions = Optional<{
	/**
	 * The coordinator's URL, or those of all nodes.
	 * Default: TREATY_COORDINATOR_URL, separated by commas, or else TREATY_SERVER, or else http://127.0.0.1:7091.
	 */
	coordinatorUrl: string | readonly string[];
	/** An API token. Default: TREATY_TOKEN. */
	token: string;
	/** A file with the token, read at each request. Default: TREATY_TOKEN_FILE. */
	tokenFile: string;
	/** The CA's PEM file, for TLS to the coordinator. Default: TREATY_CA_FILE. */
	caFile: string;
	/** The client certificate's PEM file. Default: TREATY_CERT. */
	certFile: string;
	/** The PEM file of that certificate's key. Default: TREATY_KEY. */
	keyFile: string;
	/** This service's name, which the coordinator records with its transactions. */
	application: string;
	/** How long each call is retried. Default: 30,000. */
	retryMs: number;
	/**
	 * The targets that give no receipts: origins with an optional path prefix, RPC services, or `service/method`.
	 * They apply to the whole process, together with those in TREATY_NO_RECEIPTS.
	 */
	noReceipts: string | readonly string[];
}>;

/** The options of every request to the coordinator. @interface */
export type CallOptions = Optional<{
	/** Aborts the request and its retries. */
	signal: AbortSignal;
}>;
/** The options of a request that can wait for phase two. @interface */
export type WaitOptions = CallOptions &
	Optional<{
		/** How long to wait for phase two. */
		waitMs: number;
	}>;
type KeyOptions = Optional<{
	/** What operators search for, such as `order-4711`. It need not be unique. */
	businessKey: string;
}>;
/** The options of `begin()`. @interface */
export type BeginOptions = CallOptions &
	KeyOptions &
	Optional<{
		/** The time until the coordinator rolls back. */
		timeoutMs: number;
		/** Runs phase two one branch at a time. */
		ordered: boolean;
		/** A repeat with this key returns the first transaction. */
		idempotencyKey: string;
	}>;
/** The options of `transaction()`. @interface */
export type TransactionOptions = WaitOptions &
	KeyOptions &
	Optional<{
		/** The time until the coordinator rolls back; in `retry()`, for each attempt. */
		timeoutMs: number;
		/** Runs phase two one branch at a time. */
		ordered: boolean;
		/** Begins a transaction of its own instead of joining the caller's. */
		independent: boolean;
	}>;

/** The options of `retry()`. @interface */
export type RetryOptions = TransactionOptions &
	Optional<{
		/** The most transactions to begin. Default: 10. */
		attempts: number;
	}>;

/** @inline */
type TargetOptions = Optional<{
	headers: Readonly<Record<string, string>>;
	timeoutMs: number;
}>;

/** The options of `tcc()`. @interface */
export type TccOptions = CallOptions &
	TargetOptions &
	Optional<{ lockKeys: readonly { table: string; key: readonly string[] }[]; lockWaitMs: number }>;

export type Delivery = ({ to: string; topic?: never } | { topic: string; to?: never }) &
	TargetOptions &
	Optional<{
		data: unknown;
		key: string;
		deliverAfterMs: number;
		scheduleMs: readonly number[];
		/** `false` for a URL that sends no receipt, such as a partner's webhook. */
		receipt: boolean;
		refused: readonly (number | object)[];
	}>;

/** The options of `publish()`. @interface */
export type PublishOptions = WaitOptions & KeyOptions & Optional<{ ordered: boolean; idempotencyKey: string }>;

/** A message that is sent if a local transaction commits. @interface */
export type LocalMessage = {
	name: string;
	/** The URL at which this service serves `checkBack()` for the same barrier. */
	check: string;
} & Optional<{
	deliveries: readonly Delivery[];
	businessKey: string;
	/** Headers for the check-back. */
	headers: Readonly<Record<string, string>>;
	timeoutMs: number;
	ordered: boolean;
}>;

export interface PreparedMessage {
	readonly xid: string;
	/** Adds a delivery, such as one with an id that the local transaction computed. */
	add(delivery: Delivery): Promise<void>;
}

export type SagaStart = SagaStartOnCommit & WaitOptions & Optional<{ idempotencyKey: string }>;

export type SagaStartOnCommit = ({ machine: string; version?: string | undefined } | { definition: object }) &
	CallOptions &
	Optional<{
		input: object;
		businessKey: string;
		deadlineMs: number;
		headers: Readonly<Record<string, string>>;
		refused: readonly (number | object)[];
	}>;

/** A saga's waiting step. `machine` is the saga's name, which tells apart the sagas of one business key. */
export type WaitingStep = { step: string } & ({ xid: string } | { businessKey: string; machine?: string | undefined });
/** The options of an answer to a saga's waiting step. @interface */
export type AnswerOptions = CallOptions &
	Optional<{
		/** For the history; in a refusal also its message. */
		reason: string;
	}>;
/** The options for cancelling a delayed message. @interface */
export type CancelOptions = CallOptions &
	Optional<{
		why: string;
		/** Drops the deliveries that are not due, even if others were made. */
		remaining: boolean;
	}>;

export interface TransactionState {
	xid: string;
	/** The status by its name in the HTTP API, such as `Committed`. */
	status: string;
	/** Nothing will change any more. */
	finished: boolean;
	/** The transaction waits for an operator. */
	hung: boolean;
}

export interface SagaState extends TransactionState {
	/** The response to a start has none while the saga is running. */
	run: {
		status: 'running' | 'compensating' | 'hung' | 'succeeded' | 'failed' | 'compensated';
		data: Record<string, unknown>;
		error: string | null;
		message: string | null;
	} | null;
}

export interface OnceOptions {
	/** Lets a request without an xid pass, for callers that use no global transaction yet. Each repeat of it runs again. */
	optional?: boolean | undefined;
}
