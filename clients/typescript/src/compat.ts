// The settings that select the release whose behaviour a program gets: `compat`, `coordinatorUrl` and their variables.
import { warn } from './errors.js';
import { inTestMode } from './testing/stand-in.js';

export const COMPAT = { '0.3': 3, '0.4': 4, '0.5': 5, '0.6': 6, '0.7': 7, '0.8': 8, '0.9': 9 } as const;
export type CompatLevel = (typeof COMPAT)[keyof typeof COMPAT];

/** What every hint advises: the newest level that has behaviours of its own. */
export const NEWEST_SETTING = 'TREATY_COMPAT=0.9 (see docs/operate/upgrade.md)';

/** The first level of each behaviour. Each is a row of the table in docs/operate/older-releases.md. */
const SINCE = {
	wrapsDriverErrors: COMPAT['0.9'],
	refusesSharedEntityManagers: COMPAT['0.9'],
	failsOpenTestTransactions: COMPAT['0.9'],
	reliesOnDetector: COMPAT['0.9'],
	keepsRowLocks: COMPAT['0.9'],
	inheritsWaitingReads: COMPAT['0.9'],
	handsOverDeclines: COMPAT['0.8'],
	refusesUnjoinedReads: COMPAT['0.8'],
	failsSwallowedConflicts: COMPAT['0.8'],
	refusesParticipantWrites: COMPAT['0.8'],
	asksForReceipts: COMPAT['0.7'],
	refusesUnjoinedWrites: COMPAT['0.7'],
	refusesIndependentCalls: COMPAT['0.7'],
	refusesWritesBesideBarrier: COMPAT['0.7'],
	refusesUnboundCalls: COMPAT['0.7'],
	retriesTryConflicts: COMPAT['0.7'],
	refusesUnboundWrites: COMPAT['0.6'],
	refusesMissingXid: COMPAT['0.6'],
	queuesForRows: COMPAT['0.6'],
	failsDroppedWork: COMPAT['0.6'],
	joinsTraces: COMPAT['0.6'],
	refusesBatches: COMPAT['0.6'],
	retriesCalleeConflicts: COMPAT['0.5'],
	answersRepeatsAtOnce: COMPAT['0.5'],
	hangsOnEarlyCompletion: COMPAT['0.5'],
	failsOnLateCalls: COMPAT['0.4'],
	failsOnLateWrites: COMPAT['0.4'],
	comparesSagaStarts: COMPAT['0.4'],
};

export type Behaviour = keyof typeof SINCE;

export function has(level: CompatLevel, behaviour: Behaviour): boolean {
	return level >= SINCE[behaviour];
}

// An option sets a flag for each level up to its own. The flags are global, so that two installed copies
// agree, even if one of them does not know the higher levels.
const OPT_INS = Object.values(COMPAT)
	.map((level) => ({ level, flag: Symbol.for(`treaty.compat0${level}`) }))
	.reverse();
const shared = globalThis as Record<symbol, true | undefined>;
/** Any option sets it, and so does the first use of the package. */
const SKIPS_WARNING = Symbol.for('treaty.skipsUnsetWarning');

/** The new name of the coordinator's address sets it, and so does `startSuite()`. */
const IMPLIES_LEVEL = Symbol.for('treaty.impliesLevel');
const warnedOfDifference = new Set<string>();

type Urls = string | readonly string[];

export function implyLevel(): void {
	shared[IMPLIES_LEVEL] = true;
}

/** Returns a text that is equal for lists of the same nodes. */
function nodesOf(urls: Urls): string {
	const listed =
		String(urls)
			.toLowerCase()
			.match(/[^,\s]+/g) ?? [];
	const plain = listed.map((url) => url.replace(/\/+$/, '').replace(url.startsWith('https:') ? /:443$/ : /:80$/, ''));
	return [...new Set(plain)].sort().join();
}

/** Chooses between the two names of the address. The old one wins if they differ. Otherwise the new one selects the process's level. */
export function selectServers(
	oldName: string,
	oldUrls: Urls | undefined,
	newName: string,
	newUrls: Urls | undefined,
): Urls | undefined {
	if (!newUrls?.length) return oldUrls;
	if (oldUrls === undefined || nodesOf(oldUrls) === nodesOf(newUrls)) implyLevel();
	else if (!warnedOfDifference.has(newName)) {
		warnedOfDifference.add(newName);
		warn(`${oldName} and ${newName} differ, so ${newName} is ignored, and selects no level; unset ${oldName}`);
	}
	return oldUrls ?? newUrls;
}

export function serversOfEnvironment(): Urls | undefined {
	const [oldName, newName] = ['TREATY_SERVER', 'TREATY_COORDINATOR_URL'];
	return selectServers(oldName, process.env[oldName] || undefined, newName, process.env[newName]);
}

/** Warns once if the process has chosen no level. */
export function warnIfUnset(): void {
	if (shared[SKIPS_WARNING]) return;
	shared[SKIPS_WARNING] = true;
	serversOfEnvironment();
	if (shared[IMPLIES_LEVEL] || process.env['TREATY_COMPAT']) return;
	warn(
		'TREATY_COORDINATOR_URL is not in use, and TREATY_COMPAT is unset, so a repeated call can commit twice;' +
			` set TREATY_COORDINATOR_URL in place of TREATY_SERVER, or ${NEWEST_SETTING}, or 0.5 to keep this behaviour without the warning` +
			(inTestMode() ? ". In tests, call startSuite() from 'treaty/testing'" : ''),
	);
}

function highestOption(): CompatLevel | undefined {
	return OPT_INS.find(({ flag }) => shared[flag])?.level;
}

/** Any option of the process wins over the implied level. Both defaults hold in every release. */
function unnamedCompat(): CompatLevel {
	return shared[IMPLIES_LEVEL] ? (highestOption() ?? COMPAT['0.9']) : COMPAT['0.5'];
}

/**
 * Returns the getter of the level of a client or a middleware. The option overrides TREATY_COMPAT.
 * With neither, a later client or the test mode can still change the level.
 */
export function selectCompat(option: string | undefined): () => CompatLevel {
	const value = option ?? (process.env['TREATY_COMPAT'] || undefined);
	if (value === undefined) {
		if (!shared[IMPLIES_LEVEL]) serversOfEnvironment();
		return unnamedCompat;
	}
	const level = Object.entries(COMPAT).find(([name]) => name === value)?.[1];
	if (!level)
		throw new TypeError(
			`compat (TREATY_COMPAT) must be ${Object.keys(COMPAT).join(' or ')}, not ${JSON.stringify(value)}`,
		);
	for (const optIn of OPT_INS) if (option && optIn.level <= level) shared[optIn.flag] = true;
	if (option) shared[SKIPS_WARNING] = true;
	return () => level;
}

/** Returns the level of code that belongs to no client: the highest above 0.5 that an option has asked for, and otherwise that of the environment. */
export function processCompat(): CompatLevel {
	const highest = highestOption();
	return highest && highest > COMPAT['0.5'] ? highest : selectCompat(undefined)();
}

/** Returns the getter of a middleware's level. Without an option, it follows any client that asks for receipts, even a later one. */
export function middlewareCompat(option: string | undefined): () => CompatLevel {
	const own = selectCompat(option);
	if (option) return own;
	return () => OPT_INS.find(({ level, flag }) => shared[flag] && has(level, 'asksForReceipts'))?.level ?? own();
}
