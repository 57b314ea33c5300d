import { RefusedError, web } from 'treaty';
import { barrier, record } from '../../shared.js';

async function handle(db, data, { gid, op, request }) {
	await record(db, gid, op);
	if (op === 'try' && data.refuse) throw new RefusedError('NoMoney');
	return { key: request.headers.get('idempotency-key') };
}

export const POST = web.participant(barrier, { try: handle, confirm: handle, cancel: handle, action: handle });
