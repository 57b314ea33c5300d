/* Rows that were changed from outside since the branch wrote them: what was
 * before, what the branch left, what is there now, and the decision. */
import { useId, useState } from 'preact/hooks';
import { ActDialog } from '../dialog';
import { t, word } from '../i18n';
import { said } from '../i18n/said';
import { get, path } from '../lib/api';
import { Exact, type Json } from '../lib/json';
import { canGiveBack, revertColumns, revertDocument, type Picks, type RevertColumn } from '../lib/revert';
import type { Branch, Difference, DirtyColumn, DirtyRow, RefusedValue, TxDetail } from '../lib/types';
import { Columns, ReadAt, rowName, valueText } from '../rows';
import { CodeOf, refusal } from '../ui';

/* NULL: nothing is dirty here, or it is of a make that we don't know. */
export function differenceOf(detail: Json): Difference | null {
	if (typeof detail !== 'object' || detail === null || detail instanceof Exact) return null;
	const rows = (detail as { rows?: Json }).rows;
	if (!Array.isArray(rows) || rows.length === 0) return null;
	return detail as unknown as Difference;
}

function Row({ row }: { row: DirtyRow }) {
	const states = ['before', 'after', 'now'] as const;
	const summary = states
		.filter((when) => row[when])
		.map((when) => `${t(`row.${when}`)}: ${word('row', row[when]!)}`)
		.join(' · ');
	// An absent row has no values, although its report has nulls.
	const absent = Object.fromEntries(states.filter((when) => row[when] === 'absent').map((when) => [when, undefined]));
	return (
		<div class="dirty-row">
			<h4 class="mono wrap">{rowName(row)}</h4>
			{!row.columns?.length && summary && <p class="quiet">{summary}</p>}
			{row.reason && <p>{said(row.reason)}</p>}
			{!!row.columns?.length && <Columns row={row} columns={row.columns.map((c) => ({ ...c, ...absent }))} />}
		</div>
	);
}

export function DirtyRows({ difference }: { difference: Difference }) {
	const more = difference.dirty - difference.rows.length;
	return (
		<div class="dirty-rows">
			<h3>{t('dirty.rows', { n: difference.dirty || difference.rows.length })}</h3>
			{difference.rows.map((row) => (
				<Row row={row} />
			))}
			{more > 0 && <p class="quiet">{t('dirty.more', { n: more })}</p>}
			<p class="quiet">
				<ReadAt at={difference.read_at} />
			</p>
		</div>
	);
}

/* ---- the decision ---- */

type Way = 'give_back' | 'use_undo' | 'keep_current' | 'values';

/* One writable cell: the value to write, and whether it is NULL. */
interface Cell {
	text: string;
	isNull: boolean;
}

function cellOf(value: Json | undefined): Cell {
	return { text: value === null || value === undefined ? '' : valueText(value), isNull: value === null };
}

/* By rowName(), then by column. A deleted row with an entry is inserted again. */
export type Edits = Record<string, Record<string, Cell> | undefined>;

const ownColumns = (row: DirtyRow) => (row.columns ?? []).filter((c) => !Object.keys(row.key).includes(c.name));

/* A deleted row is offered as the branch left it. */
const startValue = (row: DirtyRow, column: DirtyColumn) => (row.now === 'absent' ? column.after : column.now) ?? null;

function editedValues(row: DirtyRow, edits: Edits): [string, Json][] {
	if (!edits[rowName(row)]) return [];
	const cells = new Map(Object.entries(edits[rowName(row)]!));
	return ownColumns(row).flatMap((column): [string, Json][] => {
		const cell = cells.get(column.name);
		const value = !cell ? startValue(row, column) : cell.isNull ? null : cell.text;
		return row.now === 'absent' || value !== startValue(row, column) ? [[column.name, value]] : [];
	});
}

/* The document for "values": only what differs from what is there now. Unlisted rows are kept. */
export function valuesOf(difference: Difference, edits: Edits): Json {
	const rows = difference.rows.map((row): Json => {
		const values = Object.fromEntries(editedValues(row, edits));
		const one: { [name: string]: Json } = { table: row.table, key: row.key };
		if (row.seen) one.seen = row.seen;
		return Object.keys(values).length > 0 ? { ...one, choice: 'values', values } : { ...one, choice: 'keep' };
	});
	return difference.seen ? { choice: 'keep', seen: difference.seen, rows } : { rows };
}

function whyNoRevert({ dirty, rows }: Difference): string {
	if (dirty > rows.length) return t('revert.too.many');
	const row = rows.find((r) => r.back_why && !r.back_numeric) ?? rows.find((r) => r.back_why);
	return row ? t('revert.refused', { table: row.table, why: said(row.back_why!) }) : t('revert.unproposed');
}

function ColumnPicker({ columns, onPick }: { columns: RevertColumn[]; onPick: (id: string, selected: boolean) => void }) {
	const qualified = columns.some((c) => c.table !== columns[0].table);
	const nameOf = (c: RevertColumn) => (qualified ? `${c.table}.${c.name}` : c.name);
	const failed = columns.filter((c) => c.selected && !c.computable);
	return (
		<fieldset class="revert-columns">
			<legend>{t('revert.columns')}</legend>
			{columns.map((c) => (
				<label class="check" key={c.id}>
					<input type="checkbox" checked={c.selected} onChange={(e) => onPick(c.id, e.currentTarget.checked)} />
					<span class="mono wrap">{nameOf(c)}</span>
				</label>
			))}
			<span class="quiet">{columns.some((c) => c.selected) ? t('revert.hint') : t('revert.none')}</span>
			{failed.length > 0 && <p class="notice warn" role="alert">{t('revert.failed', { list: failed.map(nameOf).join(', ') })}</p>}
		</fieldset>
	);
}

/* Texts can be typed; what is wrapped ({"base64"}, {"type"}) stays as it is. */
function typeable(column: DirtyColumn): boolean {
	return [column.before, column.after, column.now].every(
		(v) => v === null || v === undefined || typeof v === 'string',
	);
}

function Field({ column, cell, refused, onEdit }: {
	column: DirtyColumn;
	cell: Cell;
	refused: RefusedValue | undefined;
	onEdit: (cell: Cell) => void;
}) {
	const id = useId();
	return (
		<div class="value-field">
			<label>
				<span class="mono wrap">
					{column.name} <span class="quiet">{column.type}</span>
				</span>
				<input
					type="text"
					value={cell.text}
					disabled={cell.isNull}
					spellcheck={false}
					aria-invalid={!!refused}
					aria-describedby={refused && id}
					onInput={(e) => onEdit({ ...cell, text: e.currentTarget.value })}
				/>
			</label>
			<label class="check">
				<input type="checkbox" checked={cell.isNull} onChange={(e) => onEdit({ ...cell, isNull: e.currentTarget.checked })} />
				<span>NULL</span>
			</label>
			{refused && <p id={id} class="urgent refusal" role="alert">{refusal(refused)}</p>}
		</div>
	);
}

/* Only the coordinator and the agent judge a value: `refused` comes from the dry run. */
function Values({ row, cells, refused, onEdit }: {
	row: DirtyRow;
	cells: Edits[string];
	refused: RefusedValue | undefined;
	onEdit: (cells: Edits[string]) => void;
}) {
	const deleted = row.now === 'absent';
	const typed = new Map(Object.entries(cells ?? {}));
	return (
		<fieldset class="values">
			<legend class="mono wrap">{rowName(row)}</legend>
			{deleted && (
				<label class="check">
					<input type="checkbox" checked={!!cells} onChange={(e) => onEdit(e.currentTarget.checked ? {} : undefined)} />
					<span>{t('values.insert')}</span>
				</label>
			)}
			{(cells || !deleted) && ownColumns(row).filter(typeable).map((c) => (
				<Field
					key={c.name}
					column={c}
					cell={typed.get(c.name) ?? cellOf(startValue(row, c))}
					refused={refused?.column === c.name && rowName(refused) === rowName(row) ? refused : undefined}
					onEdit={(cell) => onEdit({ ...cells, [c.name]: cell })}
				/>
			))}
		</fieldset>
	);
}

/* With `seen` of each row that was shown, so that a row which changed again
 * since stays dirty; without it (older agents) the decision is for all. */
export function resolution(way: Way, difference: Difference, edits: Edits, picks: Picks = {}): { [name: string]: Json } | null {
	if (way === 'give_back') {
		const values = revertDocument(difference, picks);
		return values === null ? null : { resolution: 'values', values };
	}
	if (way === 'values') return { resolution: way, values: valuesOf(difference, edits) };
	if (difference.seen) return { resolution: way, seen: difference.seen };
	const seen = difference.rows.filter((row) => row.seen);
	// A resolution that names only some of the dirty rows would leave the whole branch dirty.
	if (seen.length < Math.max(difference.rows.length, difference.dirty)) return { resolution: way };
	return {
		resolution: way,
		rows: seen.map((row) => ({ table: row.table, key: row.key, seen: row.seen! })),
	};
}

export function ResolveDialog({ xid, branch, onClose }: {
	xid: string;
	branch: Branch;
	onClose: (done: boolean) => void;
}) {
	// What was seen when it was opened is what is decided about, until the dialog says that it has changed.
	const [difference, setDifference] = useState(() => differenceOf(branch.detail)!);
	// If this fails or finds no dirty rows, the dry run goes on refusing the old report, and says why.
	const readAgain = () =>
		void get<TxDetail>(path(['transactions', xid])).then(
			(tx) => setDifference((old) => differenceOf(tx.branches.find(({ id }) => id === branch.id)?.detail ?? null) ?? old),
			() => {},
		);
	const [way, setWay] = useState<Way | undefined>();
	const [edits, setEdits] = useState<Edits>({});
	const [picks, setPicks] = useState<Picks>({});
	const body = way ? resolution(way, difference, edits, picks) : null;
	const choice = (value: Way, whyNot?: string) => (
		<label class="choice">
			<input type="radio" name="way" disabled={!!whyNot} checked={way === value} onChange={() => setWay(value)} />
			<span>
				<strong>{t(`resolve.${value}`)}</strong>
				<br />
				<span class="quiet">{whyNot ?? t(`resolve.${value}.explain`)}</span>
			</span>
		</label>
	);
	return (
		<ActDialog
			title={t('resolve.branch', { id: branch.id })}
			explain={t('resolve.explain', { xid })}
			verb={t('resolve')}
			danger
			onChanged={readAgain}
			extra={(plan) => (
				<>
					<fieldset class="choices resolutions">
						<legend>{t('resolve.how')}</legend>
						{choice('give_back', canGiveBack(difference) ? undefined : whyNoRevert(difference))}
						{choice('use_undo')}
						{choice('keep_current')}
						{difference.rows.some((r) => r.columns?.length) && choice('values')}
					</fieldset>
					{way === 'give_back' && (
						<ColumnPicker
							columns={revertColumns(difference, picks)}
							onPick={(id, selected) => setPicks((old) => ({ ...old, [id]: selected }))}
						/>
					)}
					{way === 'values' && difference.rows.map((row) => (
						<Values
							key={rowName(row)}
							row={row}
							cells={edits[rowName(row)]}
							refused={plan.error?.body.refused as RefusedValue | undefined}
							onEdit={(cells) => setEdits((old) => ({ ...old, [rowName(row)]: cells }))}
						/>
					))}
					{!plan.answer?.preview && <DirtyRows difference={difference} />}
				</>
			)}
			below={body && (
				<details>
					<summary>{t('resolve.request')}</summary>
					<CodeOf value={body} />
				</details>
			)}
			path={path(['transactions', xid, 'branches', branch.id, 'resolve'])}
			body={body}
			onClose={onClose}
		/>
	);
}
