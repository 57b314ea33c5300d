import { randomUUID } from 'node:crypto';
import { redirect } from 'next/navigation';
import { web } from 'treaty';
import { once, sql } from '../../shared.js';

export const POST = web.join().wrap(web.once(once).wrap(async (request) => {
	const { id, then } = await request.json();
	await sql.begin((tx) => tx`UPDATE items SET n = n - 1 WHERE id = ${id}`);
	if (then === 'throw') throw new Error('broken');
	if (then === 'redirect') redirect('/elsewhere');
	return Response.json({ receipt: randomUUID() });
}));
