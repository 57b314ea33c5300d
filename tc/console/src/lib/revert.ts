/*
 * Selects the columns of "Revert the branch's change". The agent proposes a value for each
 * column, and the resolution carries the selected values. If a row has changed since the report,
 * the agent computes those columns again under its lock; an older one leaves the row dirty.
 */
import { writeJson, type Json } from './json';
import type { Difference, DirtyRow } from './types';

/* The operator's changes to the proposal, by columnId(). */
export type Picks = Record<string, boolean>;

export interface RevertColumn {
	id: string;
	table: string;
	name: string;
	selected: boolean;
	computable: boolean; /* no dirty row lacks a value that it needs */
}

const columnId = (table: string, name: string): string => JSON.stringify([table, name]);
const proposedValues = (row: DirtyRow): [string, Json][] => Object.entries(row.back ?? row.back_numeric ?? {});

/* The columns to choose from. All are selected at first, as by `tx resolve --give-back`. */
export function revertColumns({ rows }: Difference, picks: Picks = {}): RevertColumn[] {
	const columns = new Map<string, RevertColumn>();
	const failed = new Set<string>();
	for (const row of rows) {
		const values = new Map(proposedValues(row));
		for (const { name, before, after } of row.columns ?? []) {
			if (writeJson(before ?? null) === writeJson(after ?? null)) continue;
			const id = columnId(row.table, name);
			// `back` omits a non-numeric column that was written again: this row keeps it.
			if (!row.back && (!values.has(name) || values.get(name) === false)) failed.add(id);
			if (!values.has(name)) continue;
			const selected = picks[id] ?? true;
			columns.set(id, { id, table: row.table, name, selected, computable: true });
		}
	}
	return [...columns.values()].map((column) => ({ ...column, computable: !failed.has(column.id) }));
}

/* True if every dirty row is listed and can be reverted, and there is a column to revert. */
export function canGiveBack(difference: Difference): boolean {
	return (
		difference.dirty <= difference.rows.length &&
		difference.rows.every((row) => row.seen && (row.back ?? row.back_numeric)) &&
		revertColumns(difference).some((column) => column.computable)
	);
}

/* The values to write to this row. Its other columns are kept. */
function revertedValues(row: DirtyRow, columns: RevertColumn[]): Map<string, Json> {
	const selected = new Set(columns.filter((c) => c.selected && c.table === row.table).map((c) => c.name));
	return new Map(proposedValues(row).filter(([name]) => selected.has(name)));
}

/* The resolution's "values"; null while no column is selected, or one that cannot be computed. */
export function revertDocument(difference: Difference, picks: Picks): Json {
	const columns = revertColumns(difference, picks).filter((column) => column.selected);
	if (columns.length === 0 || columns.some((column) => !column.computable)) return null;
	return {
		rows: difference.rows.map((row) => ({
			table: row.table,
			key: row.key,
			seen: row.seen!,
			choice: 'values',
			values: Object.fromEntries(revertedValues(row, columns)),
			recompute: true,
		})),
	};
}
