import { currentXid, web, xidFetch } from 'treaty';
import { sql, treaty } from '../../shared.js';

const origin = `http://127.0.0.1:${process.env.PORT}`;
const call = xidFetch([origin]);

export const POST = web.publicRoute().wrap(async (request) => {
	const body = await request.json();
	await sql`INSERT INTO items (id) VALUES (${`${body.id}-visit`})`;
	const xid = await treaty.transaction('buy', async () => {
		await sql`INSERT INTO items (id) VALUES (${`${body.id}-order`})`;
		const taken = await call(`${origin}/take`, { method: 'POST', headers: { 'Idempotency-Key': 'take' }, body: JSON.stringify(body) });
		if (taken.status >= 400) throw new Error('not taken');
		return currentXid();
	}, { waitMs: 60_000 });
	return Response.json({ xid });
});
