// Keeps the names of a database's routines by which a SELECT may write or lock rows.

const LIFE_MS = 60_000;
const CALL = /(?:"([^"]{1,63})"|(?<![\w$\x80-\uffff])([\w$\x80-\uffff]+))\s*\(/g;

export class WritingRoutines {
	readonly #names: Set<string>;
	readonly #askedAtMs = performance.now();

	/** Takes a result of writing_routines(). */
	constructor(names: string) {
		this.#names = new Set(names.split(' ').filter(Boolean));
	}

	/** Tells whether one of the names precedes a parenthesis in the text. Returns undefined once they are outdated. */
	isCalledIn(sql: string): boolean | undefined {
		if (performance.now() - this.#askedAtMs > LIFE_MS) return undefined;
		return (
			this.#names.size > 0 &&
			[...sql.matchAll(CALL)].some(([, quoted, plain]) => this.#names.has((quoted ?? plain!).toLowerCase()))
		);
	}
}
