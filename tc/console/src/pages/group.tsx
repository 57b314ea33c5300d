/* The coordinators that share a store: who leads, and who could. */
import { useEffect, useState } from 'preact/hooks';
import { t, word } from '../i18n';
import { follow, send } from '../lib/api';
import { duration } from '../lib/format';
import { useLive } from '../lib/live';
import { may } from '../lib/session';
import type { Group, GroupNode } from '../lib/types';
import { Facts, Page, right, Shown, Table } from '../ui';
import { Form } from './access-form';

const standsBy = (node: GroupNode) => !node.leads && node.state === 'standby';

/* What could cost money, or the next failover; the worst first. */
export function troubles(group: Group): string[] {
	return [
		...(group.error ? [t('group.store.down', { error: group.error })] : []),
		...(group.replica_wait_ms > 0 ? [t('group.replica.down')] : []),
		...(group.replication === 'asynchronous' ? [t('group.asynchronous')] : []),
		// Without the store nobody is heard of.
		...(group.error || group.nodes.some(standsBy) ? [] : [t('group.alone')]),
	];
}

function Move({ node, onClose }: { node: string; onClose: () => void }) {
	return (
		<Form
			title={t('group.move.to', { node })}
			verb={t('group.move')}
			explain={t('group.move.explain')}
			act={() => send('POST', 'group/move', { node })}
			onDone={onClose}
			onClose={onClose}
		/>
	);
}

function Node({ node: n, onMove }: { node: GroupNode; onMove: () => void }) {
	const silent = n.state === 'silent';
	return (
		<tr class={silent ? 'hung' : ''}>
			<td>{n.node}</td>
			<td>
				<span class={`badge ${silent ? 'bad' : n.leads ? 'good' : 'mute'}`}>{word('group', n.state)}</span>
			</td>
			<td class="right">{t('ago', { span: duration(n.silent_ms) })}</td>
			<td class="right mono">{n.seen_turn}</td>
			<td class="mono">{n.agents}</td>
			<td class="mono">{n.http && <a href={n.http}>{n.http}</a>}</td>
			<td>{n.version}</td>
			<td>
				{standsBy(n) && may('administer') && (
					<button type="button" onClick={onMove} aria-label={t('group.move.to', { node: n.node })}>
						{t('group.move')}
					</button>
				)}
			</td>
		</tr>
	);
}

export function GroupPage() {
	const live = useLive<Group>('group', { every: 2000 });
	const [next, setNext] = useState<string | undefined>();
	// A standby knows the group, and of everything else nothing.
	const elsewhere = live.data?.state === 'standby' && live.data.leader !== null;
	useEffect(() => {
		if (elsewhere) follow();
	}, [elsewhere]);
	return (
		<Page title={t('group')}>
			<Shown live={live}>
				{(group) => (
					<>
						{troubles(group).map((text) => (
							<div class="notice warn">{text}</div>
						))}
						<Facts
							items={[
								[t('group.leader'), group.leader ?? '–'],
								[t('group.epoch'), <span class="mono">{group.epoch}</span>],
								[t('group.turn'), <span class="mono">{group.turn}</span>],
								[t('group.replication'), word('copies', group.replication)],
							]}
						/>
						<Table
							label={t('group.nodes')}
							heads={[
								t('group.node'),
								t('state'),
								right(t('heard')),
								right(t('group.seen')),
								t('agents.at'),
								t('group.http'),
								t('version'),
								t('actions'),
							]}
						>
							{group.nodes.map((n) => (
								<Node key={n.node} node={n} onMove={() => setNext(n.node)} />
							))}
						</Table>
					</>
				)}
			</Shown>
			{next !== undefined && <Move node={next} onClose={() => setNext(undefined)} />}
		</Page>
	);
}
