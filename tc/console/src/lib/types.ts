/* What the API answers, as far as the console shows it. Ids are strings. */
import type { Json } from './json';

export interface Tx {
	xid: string;
	number: string;
	status: string;
	status_code: number;
	finished: boolean;
	hung: boolean;
	can_skip?: 'step' | 'compensation';
	can_cancel?: 'all' | 'remaining';
	stopped?: boolean;
	stopped_count?: number; /* branches, if it is not all of it */
	given_up_count?: number;
	skipped_count?: number;
	ended?: string | null; /* "confirmed", or what an operator did */
	revision?: string | null;
	why?: string | null;
	kind: 'plain' | 'message' | 'saga' | null;
	name: string | null;
	application: string | null;
	owner?: string;
	began_at: string | null;
	ended_at: string | null;
	age_ms: number | null;
	timeout_ms: number | null;
	branch_count: number | null;
	lock_count: number | null;
	next_due_ms: number | null;
	next_due?: 'attempt' | 'rollback' | 'check' | 'delivery' | 'answer' | 'wake' | null; /* what is due then */
	late_ms?: number | null; /* for how long its decision waits, if that is too long */
	last_error: string | null;
	rollback_reason?: string | null;
	check: string | null;
	machine: string | null;
	version: string | null;
	business_key: string | null;
	matched?: string; /* in search results: the field that matched */
	awaited?: { count: number; task: number; step: string; until: string } | null;
}

/* How far back the archive or the audit log reaches. */
export interface Reach {
	since: string | null; /* null: it is empty */
}

export interface Page {
	transactions: Tx[];
	next: string | null;
	total?: number | null;
	total_capped?: boolean; /* counting stopped at its limit */
	cut_short?: boolean; /* the scan budget ended before the page was full */
	archive?: Reach;
}

export interface Participant {
	[url: string]: Json;
}

/* The statements of an AT branch, summed up by verb and table. */
export interface BranchSql {
	user: string | null;
	application_name: string | null;
	statements: { verb: string; table: string; rows: number; count: number }[];
	omitted: number; /* further statements that did not fit */
}

/* An XA branch that may be prepared in its database. */
export interface Prepared {
	decision: 'commit' | 'rollback' | null;
	name: string | null; /* null: its participant chose it */
	statement: string | null;
	remembered_until?: string; /* after a forced end */
}

export interface PreparedHolder {
	xid: string;
	name: string;
	branch: string;
	resource: string;
	database?: string;
	application: string;
	no_agent: boolean;
}

export interface Branch {
	id: string;
	mode: string;
	status: string;
	resource: string;
	database?: string | null; /* host and name of the resource */
	sql?: BranchSql | null;
	application: string;
	instance: string;
	attempts: number;
	next_due_ms: number | null;
	in_flight: boolean;
	last_error: string | null;
	why?: string | null;
	address?: string | null;
	stopped?: boolean;
	given_up?: boolean;
	no_agent?: boolean;
	prepared?: Prepared;
	released?: string[];
	resolution?: 'use_undo' | 'keep_current' | 'values'; /* it waits to be applied */
	application_data: string | null;
	application_data_len: number;
	lock_keys: string[];
	detail: Json;
	participant: Participant | null;
	topic: string | null;
	subscriber: string | null;
	key: string | null;
}

export interface Line {
	at: string | null;
	kind: string;
	branch: string | null;
	task: number | null;
	attempt: number | null;
	text: string;
}

export interface TxDetail extends Tx {
	branches: Branch[];
	history: Line[];
	unconfirmed?: Unconfirmed[] | null;
	orphaned?: { resource: string; database?: string | null; reason?: OrphanReason }[];
	run?: Run | null;
}

/* What nobody confirmed when an operator gave up or deleted. */
export interface Unconfirmed {
	branch?: string;
	saga?: Json;
	mode?: string;
	resource?: string;
	database?: string;
	application?: string;
	prepared?: Prepared;
	status?: string;
	error?: string;
	why?: string;
}

export interface PathEntry {
	task: number;
	machine: string;
	state: string;
	of?: number;
	index?: number;
	is: string;
	attempts: number;
	failing?: boolean; /* a skip takes it */
	argument?: Json; /* in a saga as code */
	error?: string;
	message?: string;
	step?: string; /* of one that waits for an answer, or sleeps: its name … */
	until?: string | null; /* … and when that ends */
}

export interface Call {
	task: number;
	step: string;
	of?: number;
	attempt: number;
	service: string;
	method?: string;
	is: string;
}

export interface Run {
	status: string;
	machine: string;
	version: string | null;
	business_key: string | null;
	data: Json;
	error: string | null;
	message: string | null;
	path: PathEntry[];
	calls: Call[];
	inputs?: { task: number; input: Json }[]; /* while it is active */
	point_of_no_return?: string; /* a step that is one, and may have run */
	uncompensated?: { step: string; task: number; is: string }[];
	early_answers?: { step: string; is: string }[];
	definition?: Json;
}

export interface Machine {
	name: string;
	version: string;
	added_at: string | null;
	runs: number;
	document?: Json;
}

export interface Letter {
	xid: string;
	branch: string;
	name: string;
	business_key?: string | null;
	application: string;
	began_at: string | null;
	status: string;
	resource: string;
	topic: string | null;
	subscriber: string | null;
	key: string | null;
	attempts: number;
	last_error: string | null;
	application_data: string | null;
	application_data_len: number;
	participant: Participant | null;
}

export interface Subscriber {
	topic: string;
	subscriber: string;
	resource: string;
	participant: Participant | null;
}

/* A `treaty at drain`. One of 0.6 names no session. */
export interface Drain {
	resource: string;
	database?: string | null;
	age_ms: number;
	role?: string;
	pid?: number;
	process?: string;
}

export type OrphanReason = 'half_restored' | 'not_undone';

export interface Stats {
	version: string;
	coordinator: string;
	state: 'loading' | 'ready' | 'draining';
	uptime_ms: number;
	core: Record<string, number>;
	store: Record<string, number>;
	caller: Record<string, number>;
	held?: boolean; /* on hold after a restore */
	drains?: Drain[];
	group?: boolean; /* its store is shared with others */
}

export interface GroupNode {
	node: string;
	leads: boolean;
	state: string;
	agents: string;
	http: string | null;
	version: string;
	seen_turn: string;
	silent_ms: number;
}

export interface Group {
	node: string;
	state: string; /* of this node, which answered */
	leader: string | null;
	epoch: string;
	turn: string;
	lease_ms: number;
	replication: 'none' | 'asynchronous' | 'synchronous' | 'unknown';
	replica_wait_ms: number;
	error: string | null;
	nodes: GroupNode[];
}

export interface Unfinished {
	statuses: { status: string; hung: boolean; count: number }[];
	ages: { older_than_ms: number; count: number; hung: number }[];
	oldest_ms: number;
	oldest_hung_ms: number;
	oldest_decided_ms: number;
	late?: number; /* decided, and not carried out in time */
	oldest_late_ms?: number;
	orphaned_branches?: {
		xid: string;
		branch: string;
		mode?: string;
		reason?: OrphanReason;
		resource: string;
		database?: string;
		age_ms: number;
	}[];
}

export interface RowName {
	table: string;
	key: Record<string, Json>;
}

/* A row that somebody changed from outside; columns as undo/image.h has them. */
export interface DirtyRow extends RowName {
	before?: string;
	after?: string;
	now?: string;
	back?: Record<string, Json> | null; /* the row without the branch's own change */
	back_numeric?: Record<string, Json>; /* absent: as `back`; a value false cannot be computed */
	back_why?: string; /* there is no such thing */
	statement?: string;
	seen?: string;
	reason?: string;
	columns?: DirtyColumn[];
}

export interface DirtyColumn {
	name: string;
	type?: string;
	before?: Json;
	after?: Json;
	now?: Json;
}

export interface Difference {
	dirty: number;
	rows: DirtyRow[];
	seen?: string; /* a fingerprint of all dirty rows, if some are not listed */
	read_at?: string | null;
}

export interface PreviewColumn extends DirtyColumn {
	new?: Json;
	source: 'given' | 'before' | 'kept' | 'branch' | 'default';
	change?: string; /* "+30" */
	unchecked?: boolean; /* only the agent can tell whether the column holds it */
}

export interface PreviewRow extends RowName {
	action: 'keep' | 'update' | 'insert' | 'delete' | 'absent';
	recomputed?: boolean; /* if the row has changed again, the change is applied to its value then */
	columns?: PreviewColumn[];
}

export interface OtherBranch {
	id: string;
	mode: string;
	resource: string;
	database?: string;
	state: 'pending' | 'done' | 'force_completed';
	rows: { key: string; same_row?: boolean }[];
	omitted: number;
	included?: boolean; /* capture undoes it together with the resolved branch */
}

/* What a resolution writes, and what the rollback restores whatever is chosen. */
export interface Preview {
	read_at: string | null;
	rest: {
		rows: (RowName & { action: 'update' | 'delete' | 'insert'; columns?: { name: string; now: Json; new: Json }[] })[];
		omitted: number;
		known: boolean;
		locks: string[];
		branches: OtherBranch[];
		branches_omitted: number;
	};
	rows: PreviewRow[];
	unlisted: number;
	unlisted_action: 'keep' | 'undo' | null;
}

/* The member "refused" of the problem value_refused. */
export interface RefusedValue extends RowName {
	column: string;
	type?: string | null;
	why: string;
}

/* ---- what operators do, and see of others ---- */

/* What was done, or would be. */
export interface Acted {
	xid: string;
	status: string;
	revision?: string | null;
	change?: Change;
	preview?: Preview;
}

export interface Change {
	before?: { status: string; revision?: string };
	after?: { status: string };
	changes: string[];
	warnings?: string[];
}

export interface Job {
	id: string;
	action: string;
	filter: Record<string, string | number | boolean>;
	dry_run: boolean;
	state: 'counting' | 'running' | 'completed' | 'cancelled';
	finished: boolean;
	actor: string;
	reason: string | null;
	created: string;
	ended: string | null;
	cancelled_by: string | null;
	matched: number; /* the sum of the five that follow */
	done: number;
	refused: number;
	skipped: number; /* completed before the job reached them */
	pending: number;
	cancelled: number;
	now?: { active: number; hung: number; no_agent: number; prepared: number }; /* of the done ones */
	applications?: { application: string | null; matched: number; done: number }[]; /* of a dry run */
}

export interface JobResults {
	results: {
		xid: string; name: string | null; business_key?: string;
		ended?: string | null; outcome: string; status: string | null; detail: string | null;
		now?: { status: string; finished: boolean; hung: boolean; no_agent: boolean; last_error: string | null };
	}[];
	next: string | null;
}

export interface Incident {
	id: string;
	cause: string;
	state: 'open' | 'resolved';
	resource: string | null;
	database?: string | null;
	no_agent: boolean;
	captured?: boolean; /* the rows stay locked until phase two */
	prepared?: boolean; /* likewise, those of XA branches */
	count: number;
	peak: number;
	trend: string;
	kind: Tx['kind'];
	names: { name: string; count: number }[]; /* the most frequent ones */
	error: string | null;
	since: string;
	age_ms: number;
	resolved: string | null;
	oldest_xid: string | null;
	summary: string; /* in English */
	filter: Record<string, string> | null;
	action: string | null;
}

export interface Incidents {
	incidents: Incident[];
	resolved: Incident[];
	stuck: number;
	unlisted: number; /* stuck transactions whose causes are not tracked */
}

export interface Blocker {
	xid: string;
	name: string | null;
	business_key?: string | null;
	application: string | null;
	status: string;
	hung: boolean;
	locks: number;
	blocked: number;
	waiting: number; /* of the blocked ones */
	blocking_ms: number;
	last_blocked_ms: number;
	resource: string | null;
	database?: string | null;
	key: string | null;
	action: 'rollback' | null;
}

/* A database in which captured rows are locked, and whose waiters no agent reports. */
export interface Unwatched {
	resource: string;
	database?: string | null;
	no_agent: boolean;
}

export interface Blockers {
	blockers: Blocker[];
	total: number;
	unwatched?: Unwatched[];
	prepared?: PreparedHolder[];
	orphaned?: number;
}

/* A session that waits in a database under capture. */
export interface WaitingSession {
	pid: number;
	user: string;
	application: string;
	global: boolean;
	holder: string;
	holder_label?: string;
	resource: string;
	database?: string | null;
	table: string;
	key?: string;
	waited_ms: number;
}

/* A wait for a database's own lock. */
export interface BlockedSession {
	waiter: string;
	waiter_label?: string;
	holder?: string;
	holder_label?: string;
	session: number;
	holder_session: number;
	holder_idle: boolean;
	resource: string;
	database?: string | null;
	table: string;
	waited_ms: number;
}

export interface Waits {
	edges: Wait[];
	sessions: WaitingSession[];
	blocked?: BlockedSession[];
	unwatched: Unwatched[];
	prepared?: PreparedHolder[];
}

export interface Lock {
	resource: string;
	database?: string | null;
	key: string;
	xid: string;
	name?: string | null;
	business_key?: string | null;
	branch: string;
	status: string;
	hung: boolean;
	age_ms: number;
	waiters: number;
	shared: boolean;
	captured?: boolean; /* the lock is in the database */
}

export interface Wait {
	waiter: string;
	holder: string;
	waiter_label?: string;
	holder_label?: string;
	held: boolean;
	resource: string;
	database?: string | null;
	key: string;
	waited_ms: number;
	left_ms: number | null;
	holders: number;
}

export interface Agent {
	peer: string;
	application: string;
	instance: string;
	address: string | null;
	version: string | null;
	resources: string[];
	databases?: { resource: string; database: string }[];
	in_flight: number;
	queued: number;
	waiting?: number; /* transactions */
	health: 'healthy' | 'unknown' | 'failing' | 'unresponsive';
	last_done_at?: string | null;
	last_failed_at?: string | null;
	failing_since?: string | null;
	last_error?: string | null;
	url: boolean;
	connected_ms: number | null;
	last_heard_ms: number | null;
	key_id?: string | null;
}

export interface GoneAgent extends Pick<Agent, 'peer' | 'application' | 'instance' | 'resources' | 'databases'> {
	gone_at: string;
}

/* A resource without an agent, and its last one if that is known. */
export interface Unserved {
	resource: string;
	database?: string;
	application: string | null;
	since: string | null;
	waiting: number;
	late: number;
}

export interface AuditLine {
	id: string;
	at: string | null;
	actor: string;
	action: string;
	xid: string | null;
	branch: string | null;
	business_key?: string | null;
	target?: string | null;
	reason: string | null;
	outcome: string | null;
	change?: Json;
}

export interface User {
	name: string;
	role: string;
	disabled: boolean;
	must_change: boolean;
}

export interface Token {
	id: string;
	label: string;
	scopes: string[];
	created_by: string;
	created_at: string | null;
	expires_at: string | null;
	expired: boolean;
	used_at: string | null;
}

export interface AppKey {
	key_id: string;
	resources: string[] | null;
	own_transactions: boolean;
	backoffice: boolean;
	created_by: string;
	created_at: string | null;
	expires_at: string | null;
	expired: boolean;
	agents: number; /* connected with it */
}

export interface AppKeys {
	keys: AppKey[];
	keys_required: boolean; /* of every application */
	unsigned_allowed: boolean;
	unsigned_agents: number;
	first_key_refuses: { application: string; instance: string }[];
	revoking_opens: boolean;
}
