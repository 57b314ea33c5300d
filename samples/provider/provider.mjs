// A card and mail provider in memory, for docs/guides/shop.md. Each key counts once, and Bob's card is declined.
// POST /down starts an outage of its card calls, and POST /up ends it. GET /ledger returns all that it has done.
import { createServer } from 'node:http';
import process from 'node:process';

const payments = {};
const mails = {};
let isDown = false;

/** Moves a payment to the state `to`, if it is there already or in the state `from`. */
function move(key, from, to) {
	if (![from, to].includes(payments[key]?.state)) return 409;
	payments[key].state = to;
	return 200;
}

const cardCalls = {
	authorize({ key, sale, buyer, amount }) {
		if (buyer === 'bob') return 402;
		payments[key] ??= { sale, amount, state: 'held' };
		return 200;
	},
	capture: ({ key }) => (payments[key]?.state === 'refunded' ? 200 : move(key, 'held', 'captured')),
	release: ({ key }) => (payments[key] ? move(key, 'held', 'released') : 200),
	refund: ({ key }) => move(key, 'captured', 'refunded'),
};

createServer(async (request, response) => {
	const name = request.url.slice(1);
	const body = JSON.parse((await request.toArray()).join('') || '{}');
	if (name === 'down' || name === 'up') isDown = name === 'down';
	else if (name === 'mail') mails[body.key] = body.sale;
	else if (Object.hasOwn(cardCalls, name)) response.statusCode = isDown ? 503 : cardCalls[name](body);
	else if (name !== 'ledger') response.statusCode = 404;
	response.end(name === 'ledger' ? JSON.stringify({ payments, mails }) : '');
}).listen(Number(process.env.PORT), '127.0.0.1');
