// Passes a lock conflict from a callee to its caller, whose `retry()` then runs the block again.
//
// Frameworks turn a handler's error into a response before any middleware sees it. So the hooks note the conflict in
// the request's scope, and the middleware adds `conflictHeaders()` to whatever error response follows.
import { conflictRow, isConflict, rowToken } from './errors.js';
import type { Scope } from './scope.js';

/** Its value is the xid that met the conflict. */
const CONFLICT_HEADER = 'TX-Conflict';
/** Beside it, with the row for which `retry()` can queue. */
const ROW_HEADER = 'TX-Conflict-Row';
/** On a request, with the xid of a scope that queues. */
export const QUEUE_HEADER = 'tx-queue';

/** Notes a request's error, if it is a conflict. A block notes only the row, because `retry()` sees its error. */
export function noteError(scope: Scope | undefined, error: unknown): void {
	if (!scope || !isConflict(error)) return;
	scope.conflictRow = conflictRow(error) ?? scope.conflictRow;
	if (scope.kind === 'request') scope.conflicted = true;
}

/** Notes a callee's response, if it is marked. */
export function noteResponse(scope: Scope | undefined, { status, headers }: Pick<Response, 'status' | 'headers'>): void {
	if (!scope || status < 400 || headers.get(CONFLICT_HEADER) !== scope.xid) return;
	scope.conflictRow = rowToken(headers.get(ROW_HEADER)) ?? scope.conflictRow;
	scope.conflicted = true;
}

/** The headers to set on the request's response. */
export function conflictHeaders(scope: Scope, status: number): [string, string][] {
	if (!scope.conflicted || status < 400) return [];
	const mark: [string, string] = [CONFLICT_HEADER, scope.xid];
	return scope.conflictRow === undefined ? [mark] : [mark, [ROW_HEADER, scope.conflictRow]];
}
