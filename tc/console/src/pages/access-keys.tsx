/* The keys that agents of an application sign their hello with. */
import { useState } from 'preact/hooks';
import { t } from '../i18n';
import { path, send } from '../lib/api';
import { useLive } from '../lib/live';
import type { AppKey, AppKeys } from '../lib/types';
import { Empty, Shown, Table, When } from '../ui';
import { Expiry, Form, Secrets, Text } from './access-form';

function KeyDialog({ first, onDone, onClose }: {
	first: string;
	onDone: (answer: { key_id: string; secret: string }) => void;
	onClose: () => void;
}) {
	const [application, setApplication] = useState(first);
	const [resources, setResources] = useState('');
	const [own, setOwn] = useState(true);
	const [backoffice, setBackoffice] = useState(false);
	const names = resources.split(/[\s,]+/).filter(Boolean);
	const now = useLive<AppKeys>(application.trim() ? path(['applications', application.trim(), 'keys']) : null);
	const refused = now.data?.first_key_refuses ?? [];
	const [confirmed, setConfirmed] = useState(false);
	return (
		<Form<{ key_id: string; secret: string }>
			title={t('key.add')}
			verb={t('key.add')}
			ready={application.trim() !== '' && !now.loading && (refused.length === 0 || confirmed)}
			reason
			act={(reason) =>
				send('POST', path(['applications', application.trim(), 'keys']), {
					reason,
					own_transactions: own && !backoffice,
					backoffice,
					refuse_unsigned: confirmed,
					...(names.length > 0 ? { resources: names } : {}),
				})
			}
			onDone={onDone}
			onClose={onClose}
		>
			<Text label={t('application')} value={application} onInput={setApplication} />
			<label class="field">
				<span>{t('key.resources')}</span>
				<input
					type="text" value={resources} spellcheck={false}
					onInput={(e) => setResources(e.currentTarget.value)}
				/>
			</label>
			<label class="check">
				<input type="checkbox" checked={own && !backoffice} disabled={backoffice} onChange={(e) => setOwn(e.currentTarget.checked)} />
				<span>{t('key.own')}</span>
			</label>
			<label class="check">
				<input type="checkbox" checked={backoffice} onChange={(e) => setBackoffice(e.currentTarget.checked)} />
				<span>{t('key.backoffice')}</span>
			</label>
			{now.data?.unsigned_allowed && refused.length === 0 && (
				<p class="notice warn wrap">{t('key.first', { application: application.trim(), n: now.data.unsigned_agents })}</p>
			)}
			{refused.length > 0 && (
				<>
					<p class="notice warn wrap">
						{t('key.first.of.all', { programs: refused.map((p) => `${p.application} (${p.instance})`).join(', ') })}
					</p>
					<label class="check">
						<input type="checkbox" checked={confirmed} onChange={(e) => setConfirmed(e.currentTarget.checked)} />
						<span>{t('key.refuse')}</span>
					</label>
				</>
			)}
		</Form>
	);
}

function RevokeDialog({ application, id, keys, onClose }: {
	application: string;
	id: string;
	keys: AppKeys;
	onClose: () => void;
}) {
	const [unsigned, setUnsigned] = useState(false);
	const only = keys.keys.length === 1;
	const opens = only && keys.revoking_opens;
	return (
		<Form
			title={t('key.drop.of', { id })}
			verb={t('key.drop')}
			danger
			explain={t('key.drop.explain', { n: keys.keys.find((k) => k.key_id === id)?.agents ?? 0 })}
			ready={!opens || unsigned}
			reason
			act={(reason) =>
				send('DELETE', path(['applications', application, 'keys', id], { reason, allow_unsigned: unsigned ? '1' : undefined }))
			}
			onDone={onClose}
			onClose={onClose}
		>
			{only && <p class="notice warn wrap">{t(opens ? 'key.only.opens' : 'key.only.closes', { application })}</p>}
			{opens && (
				<label class="check">
					<input type="checkbox" checked={unsigned} onChange={(e) => setUnsigned(e.currentTarget.checked)} />
					<span>{t('key.unsigned')}</span>
				</label>
			)}
		</Form>
	);
}

function Keys({ application, onAdd }: { application: string; onAdd: () => void }) {
	const live = useLive<AppKeys>(path(['applications', application, 'keys']), { on: ['agents'], every: 30_000 });
	const [dropping, setDropping] = useState<AppKey | undefined>();
	return (
		<section class="sub" aria-label={application}>
			<h3>
				{application}{' '}
				<button type="button" onClick={onAdd} aria-label={t('key.add.of', { application })}>
					{t('key.add')}
				</button>
			</h3>
			<Shown live={live}>
				{({ keys, unsigned_allowed }) =>
					keys.length === 0 ? (
						<Empty>{t(unsigned_allowed ? 'keys.none' : 'keys.none.required')}</Empty>
					) : (
						<Table
							label={t('keys.of', { application })}
							heads={[t('key.id'), t('resources'), t('key.reach'), t('made.by'), t('made'), t('expires'), t('actions')]}
						>
							{keys.map((k) => (
								<tr key={k.key_id}>
									<td class="mono">{k.key_id}</td>
									<td class="mono wrap">{k.resources?.length ? k.resources.join(', ') : t('any')}</td>
									<td>{k.backoffice ? t('grant.all') : t('grant.own')}</td>
									<td>{k.created_by}</td>
									<td>
										<When at={k.created_at} />
									</td>
									<td><Expiry of={k} /></td>
									<td>
										<button type="button" onClick={() => setDropping(k)}>
											{t('key.drop')}
										</button>
									</td>
								</tr>
							))}
						</Table>
					)
				}
			</Shown>
			{dropping && live.data && (
				<RevokeDialog
					application={application}
					id={dropping.key_id}
					keys={live.data}
					onClose={() => {
						setDropping(undefined);
						live.refresh();
					}}
				/>
			)}
		</section>
	);
}

export function Applications() {
	const live = useLive<{ applications: { application: string }[] }>('applications', { every: 30_000 });
	const [adding, setAdding] = useState<string | undefined>();
	const [made, setMade] = useState<{ key_id: string; secret: string } | undefined>();
	const [round, setRound] = useState(0);
	return (
		<section aria-labelledby="applications">
			<h2 id="applications">{t('keys.applications')}</h2>
			<p>
				<button type="button" class="primary" onClick={() => setAdding('')}>
					{t('key.add')}
				</button>
			</p>
			<Shown live={live}>
				{({ applications }) => (
					<>
						{applications.length === 0 && <Empty>{t('none')}</Empty>}
						{applications.map(({ application }) => (
							<Keys
								key={`${application} ${round}`}
								application={application}
								onAdd={() => setAdding(application)}
							/>
						))}
					</>
				)}
			</Shown>
			{adding !== undefined && (
				<KeyDialog
					first={adding}
					onClose={() => setAdding(undefined)}
					onDone={(answer) => {
						setAdding(undefined);
						setMade(answer);
						setRound((n) => n + 1);
						live.refresh();
					}}
				/>
			)}
			{made && (
				<Secrets
					title={t('key.secret')}
					items={[[t('key.id'), made.key_id], [t('secret'), made.secret]]}
					onClose={() => setMade(undefined)}
				/>
			)}
		</section>
	);
}
