// Keeps a handler's statements in the barrier's transaction. Promise.all() rejects at the first failure while its
// other branches continue, so their statements would follow the ROLLBACK and run in autocommit.

type Method = (...args: unknown[]) => unknown;

function refuse(args: unknown[]): unknown {
	const error = new Error(
		"the handler has failed and the barrier's transaction is rolled back, so the statement was not sent",
	);
	const callback = args.at(-1);
	if (typeof callback === 'function') return process.nextTick(callback, error);
	if (typeof args[0] === 'object' && args[0] && 'submit' in args[0]) throw error; // a cursor of node-pg
	return Promise.reject(error);
}

/**
 * Wraps a connection and its prepared statements, so that they refuse to run once `isRevoked()`. `onDoubt` runs before
 * a statement whose predecessor has failed or is still in flight, and so may have ended the transaction.
 */
export function guardWork<Connection>(
	connection: Connection,
	isRevoked: () => boolean,
	onDoubt?: () => void,
): Connection {
	let unconfirmed = 0;
	const guard: ProxyHandler<object> = {
		get(target, name) {
			const member: unknown = Reflect.get(target, name);
			if (typeof member !== 'function' || (name !== 'query' && name !== 'execute' && name !== 'prepare')) return member;
			return (...args: unknown[]) => {
				if (isRevoked()) return refuse(args);
				if (unconfirmed > 0) onDoubt?.();
				const result = (member as Method).apply(target, args);
				if (!onDoubt || !(result instanceof Promise)) return result;
				unconfirmed++;
				return result.then((value: unknown) => {
					unconfirmed--;
					return name === 'prepare' ? new Proxy(value as object, guard) : value;
				});
			};
		},
	};
	return new Proxy<Connection & object>(connection as Connection & object, guard);
}
