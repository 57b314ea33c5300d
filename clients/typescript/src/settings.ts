// Refuses the settings that the package does not have, and that plain JavaScript would silently ignore.

// A copy of 0.9.0 in the same process chooses its behaviour by this flag, and by `compat` in each scope and execution.
Reflect.set(globalThis, Symbol.for('treaty.impliesLevel'), true);
export const COMPAT_FOR_COPIES = 9;

/** Every entry point calls it. `options` are those of a client or a middleware. */
export function checkSettings(options: object = {}): void {
	if (!['', '0.9'].includes(process.env['TREATY_COMPAT']?.trim() ?? ''))
		throw new TypeError(
			'TREATY_COMPAT asks for a behaviour that Treaty no longer has; follow the upgrade steps in the changelog, and unset it',
		);
	const { servers, compat } = options as { servers?: unknown; compat?: unknown };
	if (servers !== undefined) throw new TypeError('Treaty has no option servers; give the address as coordinatorUrl');
	if (compat !== undefined)
		throw new TypeError('Treaty has no option compat; follow the upgrade steps in the changelog, and remove it');
}
