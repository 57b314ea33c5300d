// The probe for grpc-js; see README.md.
import grpc from '@grpc/grpc-js';
import pg from 'pg';
import { bind, currentXid, hookPg, outside, Treaty } from 'treaty';
import { clientInterceptor, serverInterceptor } from 'treaty/grpc';

const treaty = new Treaty();
const pool = hookPg(new pg.Pool({ connectionString: process.env.DATABASE_URL, max: 30 }));
const reply = () => currentXid() ?? 'outside';
const shared = grpc.Metadata.fromHttp2Headers({ 'tx-xid': 'stale:1:1', own: 'kept' });
const clients = {};

function call({ address, method, requests, mode, timeout_ms }) {
	const client = (clients[address] ??= new grpc.Client(address, grpc.credentials.createInsecure(), { interceptors: [clientInterceptor()], 'grpc.service_config': process.env.SERVICE_CONFIG }));
	const [head, tail, xid] = [[method, Buffer.from, String], [shared, { deadline: Date.now() + timeout_ms }], reply()];
	return new Promise((resolve, reject) => {
		const checkXid = () => reply() === xid || reject(new Error(`a callback of ${xid} ran in ${reply()}`));
		const done = (error) => checkXid() && (error ? reject(error) : resolve());
		const started = {
			Unary: () => client.makeUnaryRequest(...head, requests[0], ...tail, done),
			Upload: () => client.makeClientStreamRequest(...head, ...tail, done),
			Download: () => client.makeServerStreamRequest(...head, requests[0], ...tail),
			Chat: () => client.makeBidiStreamRequest(...head, ...tail),
		}[method.split('/')[2]]();
		started.on('error', done).on('end', done).on('data', () => (mode === 'abandon' ? done() : checkXid()));
		if (started.write) requests.forEach((request) => started.write(request, checkXid));
		started.end?.();
		if (mode === 'detach') resolve();
	});
}

const operations = {
	sql: ({ text }) => pool.query(text),
	spawn: ({ text }) => void pool.query(text).catch(() => {}),
	async open({ text }) {
		const connection = await pool.connect();
		await connection.query('BEGIN');
		await connection.query(text);
	},
	fail() {
		throw Object.assign(new Error('failed'), { code: grpc.status.OUT_OF_RANGE, metadata: grpc.Metadata.fromHttp2Headers({ own: 'kept' }) });
	},
	catch: ({ steps }) => run(steps).catch(() => {}),
	outside: ({ steps }) => outside(() => run(steps)),
	unbound: bind(({ steps }) => run(steps)), // the module's context was never bound
	block: ({ steps }) => treaty.retry('probe', () => run(steps)),
	// grpc-js would forward the error's trailers, and so do the interceptors' job.
	call: (step) => call(step).catch((error) => Promise.reject(new Error(error.message))),
};

async function run(steps) {
	for (const step of steps) await operations[step.op](step);
	return reply();
}

/** Runs each request in the context of its event. */
function runEach(stream, onReply) {
	return new Promise((resolve, reject) => {
		let last = Promise.resolve();
		stream.on('data', (steps) => (last = last.then(() => run(steps)).then(onReply)).catch(reject));
		stream.on('end', () => last.then(resolve, reject));
	});
}

const respond = (callback, result) => result.then(() => callback(null, reply()), callback);
const finish = (stream, result) => result.then(() => stream.end(), (error) => stream.emit('error', error));
const methods = [
	['Unary', 'unary', ({ request }, callback) => respond(callback, run(request))],
	['Upload', 'clientStream', (stream, callback) => respond(callback, runEach(stream))],
	['Download', 'serverStream', (stream) => stream.write(reply(), () => finish(stream, run(stream.request).then((xid) => stream.write(xid))))],
	['Chat', 'bidi', (stream) => finish(stream, runEach(stream, (xid) => stream.write(xid)))],
];

const server = new grpc.Server({ interceptors: [serverInterceptor({ join: [process.env.JOIN], mayJoin: ['/May/', '/Public/Chat'], holdMs: 4000 })] });
for (const service of ['Join', 'May', 'Public']) {
	for (const [name, type, handler] of methods) server.register(`/${service}/${name}`, handler, Buffer.from, JSON.parse, type);
}
server.bindAsync(`127.0.0.1:${process.env.PORT}`, grpc.ServerCredentials.createInsecure(), (error) => {
	if (error) throw error;
});
