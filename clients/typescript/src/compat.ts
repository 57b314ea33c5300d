// TREATY_COMPAT and the option `compat`, which select the release whose behaviour a program gets.

export const COMPAT = { '0.3': 3, '0.4': 4, '0.5': 5, '0.6': 6 } as const;
export type CompatLevel = (typeof COMPAT)[keyof typeof COMPAT];

// Set once a client or a middleware has the option 0.6. It is global, so that two installed copies agree.
const OPTED_IN = Symbol.for('treaty.compat06');
const shared = globalThis as { [OPTED_IN]?: true };

/** Returns the level of a client or a middleware. The option overrides the environment; with neither, it is 0.5 in every release. */
export function selectCompat(option: string | undefined): CompatLevel {
	const value = option ?? (process.env['TREATY_COMPAT'] || '0.5');
	const level = Object.entries(COMPAT).find(([name]) => name === value)?.[1];
	if (!level)
		throw new TypeError(
			`compat (TREATY_COMPAT) must be ${Object.keys(COMPAT).join(' or ')}, not ${JSON.stringify(value)}`,
		);
	if (option === '0.6') shared[OPTED_IN] = true;
	return level;
}

/** Returns the level of code that belongs to no client: 0.6 once any option has asked for it, and otherwise that of TREATY_COMPAT. */
export function processCompat(): CompatLevel {
	return shared[OPTED_IN] ? COMPAT['0.6'] : selectCompat(undefined);
}
