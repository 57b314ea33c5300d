/*
 * Applies one action to the checked rows of a list. Each transaction gets its own dry run and
 * its own request, by xid and with the previewed revision, so no filter can widen the action.
 */
import { useEffect, useState } from 'preact/hooks';
import { Act, Buttons, Frame, Reason } from '../../dialog';
import { t, word, type Key } from '../../i18n';
import { said } from '../../i18n/said';
import { asProblem, path, Problem, send } from '../../lib/api';
import type { Acted, Tx } from '../../lib/types';
import { sentence, Status, Table, TxCell } from '../../ui';
import { ActionChoice } from './bulk';

export interface Selection {
	rows: Tx[]; /* checked, visible and still active */
	inUse: boolean; /* stays true if the checked rows leave the list */
	opened?: Tx[]; /* the rows of the open dialog */
	set: (rows: Tx[], checked: boolean) => void;
	open: () => void;
	close: (applied: boolean) => void;
}

/* The selection is cleared when `scope`, the list's filter and page, changes. */
export function useSelection(list: Tx[], scope: string): Selection {
	const [xids, setXids] = useState<string[]>([]);
	const [opened, setOpened] = useState<Tx[] | undefined>();
	useEffect(() => () => setXids([]), [scope]);
	const rows = list.filter((tx) => !tx.finished && xids.includes(tx.xid));
	return {
		rows,
		inUse: xids.length > 0,
		opened,
		set: (changed, checked) => setXids([...rows.filter((tx) => !changed.includes(tx)), ...(checked ? changed : [])].map((tx) => tx.xid)),
		open: () => setOpened(rows),
		close: (applied) => {
			setOpened(undefined);
			if (applied) setXids([]);
		},
	};
}

export function SelectionButton({ selection }: { selection: Selection }) {
	if (!selection.inUse) return null;
	return (
		<>
			<button type="button" onClick={() => selection.set(selection.rows, false)}>{t('select.clear')}</button>
			<Act class="primary" disabled={selection.rows.length === 0} onClick={selection.open}>
				{t('select.act', { n: selection.rows.length })}
			</Act>
		</>
	);
}

type Reply = Acted | Problem;

const FORCED_ENDS: Record<string, Key> = { 'give-up': 'end.given_up', 'delete': 'end.deleted' };

function ReplyCell({ action, reply, applied }: { action: string; reply: Reply | undefined; applied: boolean }) {
	if (!reply) return <td class="quiet">{t('loading')}</td>;
	if (!(reply instanceof Problem))
		return (
			<td>
				{t(applied ? 'result.done' : 'select.eligible')} → <Status status={reply.change?.after?.status ?? reply.status} />
				{applied && FORCED_ENDS[action] && <small class="below urgent">{t(FORCED_ENDS[action])}</small>}
			</td>
		);
	// Without a response from the coordinator itself, the action may have been applied.
	const unknown = applied && (reply.status === 0 || reply.code === 'http');
	return (
		<td class="wrap">
			<span class="urgent">{unknown ? t('problem.outcome_unknown') : sentence(reply)}</span>
			<small class="below quiet">{said(reply.detail)}</small>
		</td>
	);
}

export function SelectionDialog({ rows, onClose }: { rows: Tx[]; onClose: (applied: boolean) => void }) {
	const [action, setAction] = useState('retry');
	const [reason, setReason] = useState('');
	const [busy, setBusy] = useState(false);
	const [dryRun, setDryRun] = useState<{ action: string; replies: Reply[] } | undefined>();
	const [results, setResults] = useState<(Reply | undefined)[] | undefined>();
	const post = (tx: Tx, body: object, query = {}): Promise<Reply> =>
		send<Acted>('POST', path(['transactions', tx.xid, action], query), body).catch(asProblem);
	useEffect(() => {
		let abandoned = false;
		void Promise.all(rows.map((tx) => post(tx, {}, { dry_run: '1' }))).then((replies) => abandoned || setDryRun({ action, replies }));
		return () => {
			abandoned = true;
		};
	}, [action, rows]);
	const previews = dryRun?.action === action ? dryRun.replies : [];
	const eligible = previews.filter((preview) => !(preview instanceof Problem)).length;
	const ready = eligible > 0 && reason.trim() !== '' && !results;
	const apply = async () => {
		if (!ready) return;
		setBusy(true);
		setResults(await Promise.all(previews.map(async (preview, i) =>
			preview instanceof Problem ? undefined : post(rows[i], { reason: reason.trim(), revision: preview.revision ?? undefined }))));
		setBusy(false);
	};
	const close = () => onClose(!!results);
	const heading = results ? t('outcome') : t('plan');
	return (
		<Frame title={t('select.title', { n: rows.length })} busy={busy} onSubmit={() => void apply()} onClose={close}>
			<ActionChoice action={action} disabled={busy || !!results} onChange={setAction} />
			<p class="quiet">{t(`act.${action}.explain` as Key)}</p>
			<div class="field" aria-live="polite">
				<Table label={heading} heads={[t('transaction'), heading]}>
					{rows.map((tx, i) => (
						<tr key={tx.xid}>
							<TxCell tx={tx} />
							<ReplyCell action={action} reply={results?.[i] ?? previews[i]} applied={!!results?.[i]} />
						</tr>
					))}
				</Table>
			</div>
			<div class="foot">
				{results ? (
					<p class="buttons">
						<button type="button" class="primary" onClick={close}>{t('close')}</button>
					</p>
				) : (
					<>
						<Reason value={reason} onInput={setReason} focus={false} />
						<Buttons
							verb={t('bulk.verb', { verb: word('act', action), n: eligible })}
							danger={action !== 'retry' && action !== 'resume'}
							busy={busy}
							ready={ready}
							onClose={close}
						/>
					</>
				)}
			</div>
		</Frame>
	);
}
