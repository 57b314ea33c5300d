// The setup, the audit and the breakpoints, which only the demo needs.
import { Router } from 'express';
import { currentXid } from 'treaty';

const armed = new Set();
const paused = new Set();

export async function breakpoint(point) {
	if (!armed.delete(point)) return;
	const hold = { token: point, xid: currentXid() };
	await new Promise((release) => {
		paused.add(Object.assign(hold, { release }));
		setTimeout(release, 60_000);
	});
	paused.delete(hold);
}

export function demoRoutes(pool) {
	return Router()
		.post('/stock', async ({ body: { item, quantity, price } }, response) => {
			await pool.query('INSERT INTO stock (item, quantity, price) VALUES ($1, $2, $3)', [item, quantity, price]);
			response.json({});
		})
		.get('/audit', async (_request, response) => {
			const [{ stock, undo }] = (await pool.query(`SELECT (SELECT coalesce(sum(quantity), 0) FROM stock) AS stock,
				(SELECT count(*) FROM undo_log WHERE log_status = 0) AS undo`)).rows;
			response.json({ stock: Number(stock), left: { 'undo rows': Number(undo) } });
		})
		.post('/hold', ({ body }, response) => {
			armed.add(body.point);
			response.json({});
		})
		.get('/holding', (_request, response) => response.json({ holding: [...paused] }))
		.post('/release', ({ body }, response) => {
			const found = [...paused].filter((hold) => hold.token === body.token);
			found.forEach((hold) => hold.release());
			response.status(found.length ? 200 : 404).json({});
		});
}
