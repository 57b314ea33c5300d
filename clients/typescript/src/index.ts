// The package is CommonJS only. ES modules import the same files, so both share one context store.
export { Barrier } from './barrier.js';
export type { BarrierKey, BarrierOptions, BarrierResult, RunOptions } from './barrier.js';
export { Treaty } from './client.js';
export { afterCommit, afterRollback, bind, currentXid, isXid, outside, withXid } from './context.js';
export {
	ConflictError,
	isConflict,
	RefusedError,
	RejectedError,
	rollbackHung,
	RolledBackError,
	TreatyError,
	UnavailableError,
	UnknownOutcomeError,
} from './errors.js';
export type { ErrorKind } from './errors.js';
export type { Middleware } from './hold.js';
export { hookMysql2 } from './hook-mysql2.js';
export { hookPg } from './hook-pg.js';
export { hookPostgres } from './hook-postgres.js';
export { Once } from './once.js';
export { checkBack, participant } from './participant.js';
export type { Call, Handlers, Operation, ParticipantOptions } from './participant.js';
export type { Provider, ProviderCall } from './tcc/provider.js';
export { publicMiddleware, xidFetch, xidHeaders, xidMiddleware } from './propagation.js';
export { hookNest, withholdReceipt } from './receipts/frameworks.js';
export { defineSaga } from './saga.js';
export type { ActionCall, SagaFunction, SagaRun, StepCall, StepOptions, UndoCall, WaitStepOptions } from './saga.js';
export type * from './types.js';
export * as web from './web.js';
