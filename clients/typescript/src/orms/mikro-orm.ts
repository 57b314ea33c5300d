/** Refuses a block that would share MikroORM's identity map and unit of work with its request. */

import { getCallSites } from 'node:util';

interface EntityManager {
	readonly config: { get(option: 'context'): (name: string) => unknown };
}

interface RequestContextClass {
	currentRequestContext(): { readonly map: ReadonlyMap<string, EntityManager> } | undefined;
}

interface Core {
	RequestContext?: RequestContextClass;
}

const CORE = /[\\/]@mikro-orm[\\/]core[\\/]index\.js$/;
const DRIVER = /[\\/]@mikro-orm[\\/][^\\/]+[\\/]\w+Connection\.js$/;

const requestContexts = new Set<RequestContextClass>();

/** Finds a MikroORM that the application has loaded, so that Treaty never loads one. Call it when a hook gets a connection. */
export function findMikroOrm(): void {
	// A bundler would rewrite an import of createRequire.
	const { createRequire } = process.getBuiltinModule('module');
	const { cache } = createRequire(process.execPath);
	const cores = Object.keys(cache)
		.filter((path) => CORE.test(path))
		.map((path) => cache[path]?.exports as Core);
	// Version 7 is an ES module, which that cache does not list. Its driver calls the hook, so it is on the stack.
	const driver = getCallSites().find(({ scriptName }) => DRIVER.test(scriptName));
	if (driver) cores.push(createRequire(driver.scriptName)('@mikro-orm/core') as Core);
	for (const { RequestContext } of cores) if (RequestContext) requestContexts.add(RequestContext);
}

/** Call it in the block's scope, where the guide's `context` option returns a fork. */
export function checkMikroOrm(xid: string): void {
	for (const [name, em] of [...requestContexts].flatMap((each) => [...(each.currentRequestContext()?.map ?? [])]))
		if (em.config.get('context')(name) === em)
			throw new TypeError(
				`${xid} is refused, because it would get the entities that its request has loaded, and a retry would flush a failed attempt's changes;` +
					' give MikroORM.init() the options context and subscribers of docs/reference/typescript.md',
			);
}
