/*
 * What the coordinator says of transactions is English. Here are its sentences in
 * Chinese. What is not among them, such as a participant's own words, is shown as
 * it came.
 */
import { hasKey, language, translate, type Lang } from './index';

type Rule = [RegExp, string | ((...parts: string[]) => string)];

/* What follows a colon may be a sentence of its own. */
const more = (text?: string) => (text ? `：${zh(text)}` : '');
const by = (who?: string) => (who ? `，操作者 ${who}` : '');
const named = (kind: string) => (name: string) => {
	const key = `${kind}.${name}`;
	return hasKey(key) ? translate('zh', key) : name;
};
const status = named('status');
const branch = named('branch');
const run = named('run');

const WORDS: Record<string, string> = {
	'commit': '提交', 'rollback': '回滚', 'rollback after time-out': '超时回滚',
	'committed': '提交', 'rolled back': '回滚',
	'stopped': '已暂停', 'resumed': '已恢复', 'released': '已释放', 'given up': '已放弃', 'deleted': '已删除',
	'write the before image': '写回分支之前的值', 'keep the rows as they are': '保留当前值',
	'write the values given': '写入指定的值',
	'done': '已完成', 'refused': '被拒绝', 'in progress': '处理中',
	'not known whether it is done': '不确定是否已完成',
	'no answer in time': '未及时应答', 'nobody was there to take it': '没有参与方可以接收',
	'forward': '继续向前', 'compensate': '补偿', 'skip': '跳过',
};

const TASK = '^task (\\d+) "(.*?)"(?: \\(undoes task (\\d+)\\))? attempt (\\d+): ';
const taskName = (n: string, name: string, of: string, attempt: string) =>
	`任务 ${n}“${name}”${of ? `（撤销任务 ${of}）` : ''}第 ${attempt} 次`;

const RULES: Rule[] = [
	// why it waits
	[/^its delay is not over$/, '延迟时间未到'],
	[/^its participant is busy with it; asked again soon$/, '参与方正在处理，稍后再次询问'],
	[/^the last attempt failed; the next is due$/, '上次尝试失败，等待下次尝试'],
	[/^another branch must be finished first$/, '须等待另一个分支先完成'],
	[/^an earlier message with the same key must be taken first(?:: (\d+))?$/, (first) => `须先处理具有相同键的较早消息${first ? `：${first}` : ''}`],
	[/^its participant has no free place$/, '参与方没有空闲名额'],
	[/^nobody who has this resource is connected$/, '拥有该资源的代理均未连接'],
	[/^its participant has not answered yet$/, '参与方尚未应答'],
	[/^a resolution is being stored$/, '正在保存处理决定'],
	[/^it needs an operator$/, '需要人工处理'],
	[/^an operator stopped it$/, '已被操作员暂停'],
	[/^the whole transaction is stopped$/, '整个事务已暂停'],
	[/^it is not decided yet$/, '尚未决定提交或回滚'],
	[/^a dead letter: /, '死信：由操作员重试后再次投递'],
	[/^its producer is silent, and nobody is connected/, '发送方没有消息，也没有可以说明其是否已提交的参与方连接'],
	[/^its producer is silent; who knows/, '发送方没有消息，正在回查其是否已提交'],
	[/^a service runs this saga itself, and no process/, '该 Saga 由服务自行执行，而能够结束它的进程均未连接'],
	[/^a service runs this saga itself, and is told/, '该 Saga 由服务自行执行，已通知其结束'],
	// why nobody answers
	[/^this coordinator could not renew its leader lease/, '存储已有一段时间未确认本协调器仍是领导者，可能是数据库没有应答；已承诺的内容不会丢失，请稍后再试'],
	[/^the store is not responding, so leadership cannot be transferred/, '存储没有应答，无法移交领导权；未执行任何操作'],
	[/^the store has not confirmed the change in time/, '存储未及时确认；再次操作前请先检查是否已执行'],
	[/^the request was applied, but treatyd ran out of memory/, '已执行，但内存不足，无法给出应答；请查看当前状态'],
	[/^transaction (\S+) is from another incarnation of this coordinator/, (xid) => `事务 ${xid} 属于协调器更换存储之前，已无从得知，请人工判断`],
	[/^the store is not responding, or has failed/, '存储没有应答，或已出错且 treatyd 即将退出；恢复后请检查操作是否已执行'],
	// what went wrong
	[/^rows were changed from outside since the branch committed/, '分支提交后，数据行被外部修改；未覆盖任何数据，等待处理'],
	[/^the row was changed from outside since the branch wrote it$/, '分支写入之后，该行被外部修改'],
	[/^the row was deleted from outside since the branch/, '分支写入之后，该行被外部删除'],
	[/^a row with this key was inserted from outside/, '分支删除该行之后，外部又插入了同键的行'],
	[/^the row was changed again since the operator/, '操作员查看之后，该行再次变化'],
	[/^no answer within (\d+) ms$/, (ms) => `${ms} 毫秒内没有应答`],
	[/^in progress(?:: (.*))?$/s, (why) => `处理中${more(why)}`],
	[/^(\S+) (\S+) answered (\d{3})(.*)$/s, (method, url, code, rest) => `${method} ${url} 返回 ${code}${rest.replace(/^: /, '：')}`],
	// why it is refused
	[/^transaction (\S+) is of another life of this coordinator/, (xid) => `事务 ${xid} 属于协调器更换存储之前，已无从得知，请人工判断`],
	[/^no transaction (\S+): /, (xid) => `没有事务 ${xid}：从未在此开始、因重启而回滚，或结束已久`],
	[/^transaction (\S+) has no branch (\d+)$/, (xid, id) => `事务 ${xid} 没有分支 ${id}`],
	[/^transaction (\S+) is (\w+)(?:: (.*))?$/s, (xid, is, why) => `事务 ${xid} 的状态是“${status(is)}”${more(why)}`],
	[/^nothing is decided yet: /, '尚未作出决定：请提交或回滚，或等待其超时回滚'],
	[/^it is still on its way forward/, '它仍在向前执行，结局未定：请先让其补偿，再放弃无法完成的部分'],
	[/^nothing of it has failed yet/, '尚无任何部分失败：如不想等待，请先暂停'],
	[/^it is not hung, and not stopped/, '它既未挂起也未暂停：请先暂停，使其没有进行中的部分'],
	[/^a saga holds no row locks$/, 'Saga 不持有行锁'],
	[/^this branch is finished/, '该分支已完成'],
	[/^this branch was given up$/, '该分支已放弃'],
	[/^the whole transaction is stopped: resume that$/, '整个事务已暂停：请恢复整个事务'],
	[/^this cannot be done to a branch alone$/, '不能只对一个分支执行该操作'],
	[/^it has finished$/, '它已结束'],
	// what happened, or would
	[/^register branch (\d+) (\w+) on (.*), (\d+) lock keys$/s, (id, mode, on, n) => `登记分支 ${id}（${mode}，${on}），${n} 个锁键`],
	[/^register branch (\d+) (\w+) on (.*), subscriber (.*) of topic (.*)$/s,
		(id, mode, on, who, topic) => `登记分支 ${id}（${mode}，${on}），主题 ${topic} 的订阅者 ${who}`],
	[/^register branch (\d+) (\w+) on (.*), to be delivered$/s, (id, mode, on) => `登记分支 ${id}（${mode}，${on}），待投递`],
	[/^(commit|rollback|rollback after time-out) decided, (\d+) branches(?:: (.*))?$/s,
		(what, n, why) => `决定${WORDS[what]}，${n} 个分支${more(why)}`],
	[/^branch (\d+): (\w+) -> (\w+)$/, (id, from, to) => `分支 ${id}：${branch(from)} → ${branch(to)}`],
	[/^transaction: (\w+) -> (\w+)(, it has ended)?$/,
		(from, to, end) => `事务：${status(from)} → ${status(to)}${end ? '，已结束' : ''}`],
	[/^branch (\d+), (\w+) on (.*), is to be (committed|rolled back)(, in time)?$/s,
		(id, mode, on, what, later) => `分支 ${id}（${mode}，${on}）将${later ? '在到期时' : ''}${WORDS[what]}`],
	[/^branch (\d+), (\w+) on (.*), was (\w+): nobody confirms it any more$/s,
		(id, mode, on, was) => `分支 ${id}（${mode}，${on}）的状态是“${branch(was)}”：不再等待确认`],
	[/^branch (\d+): (\w+), nothing to be done$/, (id, is) => `分支 ${id}：${branch(is)}，无事可做`],
	[/^branch (\d+): (\w+), attempt (\d+)(?:, delivered to (.*))?$/s,
		(id, is, n, to) => `分支 ${id}：${branch(is)}，第 ${n} 次尝试${to ? `，已投递到 ${to}` : ''}`],
	[/^branch (\d+): (\w+)$/, (id, is) => `分支 ${id}：${branch(is)}`],
	[/^branch (\d+) attempt (\d+) failed: (\w+): (.*)$/s,
		(id, n, is, why) => `分支 ${id} 第 ${n} 次尝试失败：${branch(is)}${more(why)}`],
	[/^branch (\d+) attempt (\d+): (.*)$/s, (id, n, what) => `分支 ${id} 第 ${n} 次尝试${more(what)}`],
	[/^branch (\d+) resolved: (write the before image|keep the rows as they are|write the values given)(?:: (.*))?$/s,
		(id, how, why) => `分支 ${id} 已处理：${WORDS[how]}${why ? `：${why}` : ''}`],
	[/^branch (\d+): lock (.*) released(?: by (.*?))?(?:: (.*))?$/s,
		(id, key, who, why) => `分支 ${id}：锁 ${key} 已释放${by(who)}${why ? `：${why}` : ''}`],
	[/^branch (\d+) ((?:stopped|resumed)\b.*)$/s, (id, what) => `分支 ${id} ${zh(what)}`],
	[/^(stopped|resumed|given up|deleted)(?: by (.*?))?(?:: (.*))?$/s,
		(what, who, why) => `${WORDS[what]}${by(who)}${why ? `：${why}` : ''}`],
	[/^retry asked(?:: (.*))?$/s, (why) => `要求重试${why ? `：${why}` : ''}`],
	[/^and (\d+) more$/, (n) => `还有 ${n} 项`],
	// messages
	[/^undecided after (\d+) ms: (.*) is asked whether it was committed$/s,
		(ms, who) => `${ms} 毫秒后仍未决定：向 ${who} 回查是否已提交`],
	[/^check (\d+): not known yet, to be asked again: (.*)$/s, (n, why) => `第 ${n} 次回查：尚不确定，稍后再查${more(why)}`],
	[/^the local transaction is still open$/, '本地事务仍未结束'],
	[/^no answer that says yes or no$/, '应答没有说明是否已提交'],
	[/^(.*) says that the local transaction was (committed|rolled back)$/s,
		(who, what) => `${who} 说明本地事务已${WORDS[what]}`],
	// sagas that a service runs itself
	[/^(.*): (\S+) is told to (undo|go on with) the saga$/s,
		(why, who, what) => `${zh(why)}：通知 ${who} ${what === 'undo' ? '撤销' : '继续'}该 Saga`],
	[/^attempt (\d+) to end the saga failed, (back|forward) next: (.*)$/s,
		(n, way, why) => `第 ${n} 次结束该 Saga 的尝试失败，下次${way === 'back' ? '撤销' : '继续'}${more(why)}`],
	[/^no end after (\d+) ms$/, (ms) => `${ms} 毫秒后仍未结束`],
	[/^rollback asked$/, '要求回滚'],
	[/^its engine got stuck$/, '其引擎无法继续'],
	[/^its engine says that it is done$/, '其引擎说明它已完成'],
	[/^its engine says that it is done, but may be undoing it$/, '其引擎说明它已完成，但可能正在撤销'],
	[/^its engine says that nothing of it is left$/, '其引擎说明它没有留下任何结果'],
	[/^only the engine that runs this saga/, '只有执行该 Saga 的引擎才能说明它已完成'],
	[/^step (\d+): (\w+)$/, (id, is) => `步骤 ${id}：${branch(is)}`],
	// sagas
	[/^saga begun: machine (.*?)(?: version (\S+?))?(, a document of its own)?(?:, business key (.*))?$/s,
		(name, version, own, key) =>
			`Saga 开始：状态机 ${name}${version ? ` 版本 ${version}` : ''}${own ? '（自带定义）' : ''}${key ? `，业务键 ${key}` : ''}`],
	[new RegExp(`${TASK}call (.*)$`, 's'), (n, name, of, attempt, to) => `${taskName(n, name, of, attempt)}：调用 ${to}`],
	[new RegExp(`${TASK}(done|refused|in progress|not known whether it is done|no answer in time|nobody was there to take it)(?:: (.*))?$`, 's'),
		(n, name, of, attempt, is, why) => `${taskName(n, name, of, attempt)}：${WORDS[is]}${more(why)}`],
	[/^saga (running|compensating|hung|succeeded|failed|compensated)(?:: (.*))?$/s,
		(is, why) => `Saga ${run(is)}${more(why)}`],
	[/^it waits for an answer to "(.*)" until (\S+?)(?:, and to (\d+) more)?$/s,
		(step, until, n) => `等待对步骤“${step}”的答复，截止于 ${until}${n ? `，另有 ${n} 项` : ''}`],
	[/^(?:step "(.*?)"|task (\d+)) is (completed|refused)(?:: (.*))?$/s,
		(step, task, what, why) =>
			`${step ? `步骤“${step}”` : `任务 ${task}`}${what === 'completed' ? '已完成' : '已被拒绝'}${why ? `：${why}` : ''}`],
	[/^the (result|input) that the operator gives: (.*)$/s, (what, json) => `操作员给出的${what === 'input' ? '输入' : '结果'}：${json}`],
	[/^"(.*)" was answered otherwise before/s, (step) => `步骤“${step}”已有不同的答复，以第一个为准`],
	[/^nobody answered "(.*)" in time/s, (step) => `步骤“${step}”未及时得到答复，视为拒绝`],
	[/^nobody answered in time$/, '未及时得到答复'],
	[/^the time to answer "(.*)" is over/s, (step) => `步骤“${step}”的答复时间已过，视为拒绝`],
	[/^the saga is being undone, and "(.*)" waits no more$/s, (step) => `Saga 正在撤销，步骤“${step}”不再等待答复`],
	[/^an operator has skipped "(.*)"$/s, (step) => `操作员已跳过步骤“${step}”`],
	[/^operator: (forward|compensate|skip)(?:: (.*))?$/s, (what, why) => `操作员：${WORDS[what]}${why ? `：${why}` : ''}`],
];

function zh(text: string): string {
	for (const [pattern, then] of RULES) {
		const found = pattern.exec(text);
		if (found) return typeof then === 'string' ? then : then(...found.slice(1));
	}
	return text;
}

export function said(text: string, lang: Lang = language.get()): string {
	return lang === 'zh' ? zh(text) : text;
}
