/** Refuses a block that would share MikroORM's identity map and unit of work with its request. */

import type { createRequire } from 'node:module';

interface EntityManager {
	readonly config: { get(option: 'context'): (name: string) => unknown };
}

interface RequestContextClass {
	currentRequestContext(): { readonly map: ReadonlyMap<string, EntityManager> } | undefined;
}

const CORE = /[\\/]@mikro-orm[\\/]core[\\/]index\.js$/;

let requestContext: RequestContextClass | undefined;

/** Looks among the loaded modules, so that Treaty never loads MikroORM. That is loaded before it gives a hook a connection. */
export function findMikroOrm(): void {
	if (requestContext) return;
	// A bundler would rewrite an import of createRequire.
	const node = process as { getBuiltinModule?: (id: 'module') => { createRequire: typeof createRequire } };
	const modules = node.getBuiltinModule?.('module').createRequire(process.execPath).cache ?? {};
	const core = Object.keys(modules).find((path) => CORE.test(path));
	if (core) requestContext = (modules[core]?.exports as { RequestContext?: RequestContextClass }).RequestContext;
}

/** Call it in the block's scope, where the guide's `context` option returns a fork. */
export function checkMikroOrm(xid: string): void {
	for (const [name, em] of requestContext?.currentRequestContext()?.map ?? [])
		if (em.config.get('context')(name) === em)
			throw new TypeError(
				`${xid} is refused, because it would get the entities that its request has loaded, and a retry would flush a failed attempt's changes;` +
					' give MikroORM.init() the options context and subscribers of docs/reference/typescript.md',
			);
}
