// TREATY_COMPAT and the option `compat`, which select an earlier release's behaviour.

/** Tells whether 0.3's behaviour applies. The option overrides the environment. */
export function isCompat03(option: string | undefined): boolean {
	const value = option ?? (process.env['TREATY_COMPAT'] || '0.4');
	if (value !== '0.3' && value !== '0.4') throw new TypeError(`compat (TREATY_COMPAT) must be 0.3 or 0.4, not ${JSON.stringify(value)}`);
	return value === '0.3';
}
