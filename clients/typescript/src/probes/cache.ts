// Keeps the compiled probes of one database and role. clients/README.md has the rules.

const ENTRIES_MAX = 1000;
const USES_MIN = 3;
const FINDS_MAX = 3;
const LIFE_MS = 60_000;
const PAUSE_MS = 5000;

/** A result of compile_text(). */
export interface CompiledProbe {
	json: string;
	/** The oids of the parameters' types. */
	types: number[];
	/** after_text() alone will do. */
	plain: boolean;
	/** The text that takes the place of the statement and its probes. */
	gate: string | undefined;
	/** The gate is a read's. */
	reads: boolean;
	/** It writes at most one row, whose lock guards it. */
	byKey: boolean;
}

/** That result's JSON. It has only one of the two gates. */
type Compiled = Pick<CompiledProbe, 'types' | 'plain'> & {
	gate?: string | null;
	read_gate?: string | null;
	by_key: boolean;
};

/** The state of one text with its declared types. */
export class ProbeEntry {
	#uses = 0;
	#findsInRow = 0;
	#compileAtMs = 0;
	#shutInRow = 0;
	#gateAtMs = 0;
	#probe: CompiledProbe | undefined;
	#isByKey = false;
	#askAtMs: number | undefined;

	/** Counts a use by outside code, and tells whether the text is a write by key. It asks from the second use on. */
	async isByKey(ask: () => Promise<boolean>, nowMs = performance.now()): Promise<boolean> {
		if (this.#askAtMs !== undefined && nowMs >= this.#askAtMs) {
			this.#askAtMs = nowMs + LIFE_MS;
			this.#isByKey = await ask();
		}
		this.#askAtMs ??= nowMs;
		return this.#isByKey;
	}

	/** Counts a use, and compiles the probe if that is due. */
	async use(compile: () => Promise<string | null>, nowMs = performance.now()): Promise<CompiledProbe | undefined> {
		if (++this.#uses < USES_MIN || nowMs < this.#compileAtMs) return this.#probe;
		this.#compileAtMs = nowMs + PAUSE_MS; // other connections do not compile meanwhile
		const json = await compile();
		if (json === null) return (this.#probe = undefined);
		const { types, plain, gate, read_gate, by_key } = JSON.parse(json) as Compiled;
		this.#compileAtMs = nowMs + LIFE_MS;
		return (this.#probe = {
			json,
			types,
			plain,
			gate: gate ?? read_gate ?? undefined,
			reads: plain || !!read_gate,
			byKey: by_key,
		});
	}

	/** A gate that is often shut only costs time, so it pauses. */
	triesGate(nowMs = performance.now()): boolean {
		return nowMs >= this.#gateAtMs;
	}

	/** Records the answer of after_gate(), or its equivalent for a read, and returns whether the result stands. */
	noteGate(answer: string | null, nowMs = performance.now()): boolean {
		if (answer !== 'shut') {
			this.#shutInRow = 0;
			this.note(answer, nowMs);
		} else if (++this.#shutInRow >= FINDS_MAX) {
			this.#shutInRow = 0;
			this.#gateAtMs = nowMs + PAUSE_MS;
		}
		return answer !== 'shut';
	}

	/** Records the answer of before_text() or after_text(), and returns whether it is `clear`. */
	note(answer: string | null, nowMs = performance.now()): boolean {
		if (answer === 'found' && ++this.#findsInRow < FINDS_MAX) return false;
		this.#findsInRow = 0;
		if (answer === 'clear') return true;
		this.#probe = undefined;
		this.#compileAtMs = nowMs + PAUSE_MS;
		return false;
	}
}

export class ProbeCache {
	/** The least recently used one is first. */
	readonly #entries = new Map<string, ProbeEntry>();

	entryOf(text: string, declared: number[]): ProbeEntry {
		const key = `${declared.join()} ${text}`;
		const entry = this.#entries.get(key) ?? new ProbeEntry();
		this.#entries.delete(key);
		this.#entries.set(key, entry);
		if (this.#entries.size > ENTRIES_MAX) this.#entries.delete(this.#entries.keys().next().value!);
		return entry;
	}
}
