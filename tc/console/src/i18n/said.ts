/*
 * Translates the coordinator's English sentences into Chinese, or into English without the
 * API's status names. Any other text, such as a participant's own error, is shown unchanged.
 *
 * History lines and errors are stored as text, so a store of 0.1.0 or 0.2.0 holds that
 * release's wording. Where a pattern has two spellings, the second is that one.
 */
import { instant } from '../lib/format';
import type { Branch, Line } from '../lib/types';
import { hasKey, language, translate, type Lang } from './index';

type Rule = [RegExp, string | ((...parts: string[]) => string)];

/* What follows a colon may be a sentence of its own. */
const more = (text?: string) => (text ? `：${zh(text)}` : '');
const by = (who?: string) => (who ? `，操作者 ${who}` : '');
const agent = (of?: string) => (of ? ` ${of} 的客户端` : '客户端');
const ending = (what: string) => (what.startsWith('commit') ? '提交' : '回滚');
const named = (kind: string) => (name: string) => {
	const key = `${kind}.${name}`;
	return hasKey(key) ? translate('zh', key) : name;
};
const status = named('status');
const branch = named('branch');
const run = named('run');

const WORDS: Record<string, string> = {
	'commit': '提交', 'rollback': '回滚', 'committed': '提交', 'rolled back': '回滚',
	'paused': '已暂停', 'resumed': '已恢复', 'force-completed': '已强制结束', 'deleted': '已删除',
	'restore the before image': '恢复前镜像', 'keep the current rows': '保留当前值', 'write the given values': '写入指定值',
	'done': '已完成', 'refused': '被拒绝', 'in progress': '处理中', 'outcome unknown': '结果未知',
	'not delivered': '未送达', 'timed out': '超时', 'no participant was available': '没有可用的参与者',
	'attempted again': '再次尝试', 'sent': '发出', 'sent, after its delay': '在到期时发出', 'dropped': '被取消',
	'forward': '继续执行', 'continue': '继续执行', 'compensate': '补偿', 'skip': '跳过',
};

/* The wording of 0.1.0 and 0.2.0 for some of these. */
const FORMER: Record<string, string> = {
	'stopped': 'paused', 'given up': 'force-completed',
	'write the before image': 'restore the before image', 'keep the rows as they are': 'keep the current rows',
	'write the values given': 'write the given values',
	'not known whether it is done': 'outcome unknown', 'not reached, so not done': 'not delivered',
	'no answer in time': 'timed out', 'nobody was there to take it': 'no participant was available',
	'go on with': 'continue', 'undo': 'compensate', 'back': 'compensate',
};
const word = (text: string) => WORDS[FORMER[text] ?? text];

/* A group that matches these words in either wording. */
const anyOf = (...words: string[]) =>
	`(${[...words, ...Object.keys(FORMER).filter((former) => words.includes(FORMER[former]))].join('|')})`;

const TASK = '^task (\\d+) "(.*?)"(?: \\((?:compensates|undoes) task (\\d+)\\))? attempt (\\d+): ';
const TASK_RESULT = anyOf('done', 'refused', 'in progress', 'outcome unknown', 'not delivered', 'timed out', 'no participant was available');
const RESOLUTION = anyOf('restore the before image', 'keep the current rows', 'write the given values');
const taskName = (n: string, name: string, of: string, attempt: string) =>
	`任务 ${n}“${name}”${of ? `（补偿任务 ${of}）` : ''}第 ${attempt} 次`;

/* Why an HTTP call got no response. */
const CALL_ERRORS: Record<string, string> = {
	'connection failed': '连接失败', 'connection lost': '连接中断', 'host name not resolved': '域名解析失败', 'TLS failed': 'TLS 失败',
	'timed out without a complete response': '响应超时', 'connection closed without a response': '连接已关闭，未收到响应',
};

const RULES: Rule[] = [
	// why it waits
	[/^waiting for the scheduled delivery time$/, '等待预定的投递时间'],
	[/^the participant reported work in progress; polling it$/, '参与者正在处理，稍后再次查询'],
	[/^the last attempt failed; waiting to retry$/, '上次尝试失败，等待重试'],
	[/^waiting for another branch to complete$/, '等待另一个分支结束'],
	[/^waiting for an earlier message with the same key(?:: (\d+))?$/, (first) => `等待具有相同键的较早消息${first ? `：${first}` : ''}`],
	[/^waiting for an undecided message that holds the same key(?:: (\d+))?$/, (first) => `等待占用相同键的未决消息${first ? `：${first}` : ''}`],
	[/^holding back later messages with the same key until commit or rollback$/, '在提交或回滚之前，具有相同键的后续消息需要等待'],
	[/^dirty rows: the client's rollback found rows that were changed outside Treaty$/, '脏数据：客户端回滚时发现数据行在 Treaty 之外被修改'],
	[/^dirty rows: the client cannot match rows by the binary primary key of table (.*), so it reports .*$/s,
		(table) => `脏数据：客户端无法按表 ${table} 的二进制主键匹配数据行，即使数据行未被修改也会报告为已修改；请用 treaty tx resolve --undo DSN 修复`],
	[/^the participant is at its concurrency limit$/, '参与者已达到并发上限'],
	[/^no agent is connected for this resource$/, '该资源没有已连接的客户端'],
	[/^waiting for the participant to respond$/, '等待参与者响应'],
	[/^storing the operator's resolution$/, '正在保存处理决定'],
	[/^needs an operator$/, '待人工处理'],
	[/^paused by an operator$/, '已被操作员暂停'],
	[/^the whole transaction is paused$/, '整个事务已暂停'],
	[/^waiting for commit or rollback$/, '等待提交或回滚'],
	[/^in doubt: the coordinator is on hold/, '存疑：存储恢复后协调器处于挂起状态'],
	[/^the saga is running$/, 'Saga 正在执行'],
	[/^a step keeps failing, and the deadline is suspended/, '某个步骤持续失败，且截止时间已暂停：不可回退点，或既无补偿也未标记 harmless 的步骤可能已执行'],
	[/^dead letter: /, '死信：等待操作员重试'],
	[/^the producer did not commit or roll back, and no agent/, '生产者未提交也未回滚，且没有可供回查的客户端连接'],
	[/^the producer did not commit or roll back; check-back/, '生产者未提交也未回滚，正在回查'],
	[/^no instance of the service that runs this saga is connected$/, '执行该 Saga 的服务没有已连接的实例'],
	[/^waiting for the service that runs this saga to end it$/, '等待执行该 Saga 的服务将其结束'],
	// why nobody answers
	[/^this coordinator could not renew its leader lease/, '存储已有一段时间未确认本协调器仍是主节点，可能是数据库没有响应；已承诺的内容不会丢失，请稍后再试'],
	[/^the store is not responding, so leadership cannot be transferred/, '存储没有响应，无法切换主节点；未执行任何操作'],
	[/^the store has not confirmed the change in time/, '存储未及时确认；再次操作前请先检查是否已执行'],
	[/^the request was applied, but treatyd ran out of memory/, '已执行，但内存不足，无法给出响应；请查看当前状态'],
	[/^the outcome of transaction (\S+) is unknown: it is not recorded/, (xid) => `事务 ${xid} 的结果未知：没有它的记录，且它开始于 treatyd 重启或存储被替换、恢复之前`],
	[/^the store is not responding, or has failed/, '存储没有响应，或已出错且 treatyd 即将退出；恢复后请检查操作是否已执行'],
	// what went wrong
	[/^unknown: (.*)$/s, (why) => `结果未知${more(why)}`],
	[/^rows were changed from outside since the branch committed/, '分支提交后，数据行被外部修改；未覆盖任何数据，等待处理'],
	[/^the row was changed from outside since the branch wrote it$/, '分支写入之后，该行被外部修改'],
	[/^the row was changed from outside since the branch wrote it, but only in other columns/, '分支写入之后，该行仅有其他列被外部修改；若该表已列入 undo_columns 设置，回滚会保留这些修改并成功'],
	[/^a write from outside has brought the row back to its before image/, '外部写入使该行恢复为前镜像；若该写入意在撤销此分支，请重试，否则请处理该行'],
	[/^the row was deleted from outside since the branch/, '分支写入之后，该行被外部删除'],
	[/^a row with this key was inserted from outside/, '分支删除该行之后，外部又插入了同键的行'],
	[/^the row was changed again since the operator/, '操作员查看之后，该行再次变化'],
	[/^no (?:response|answer) within (\d+) ms$/, (ms) => `${ms} 毫秒内没有响应`],
	[new RegExp(`^(\\S+ \\S+): (${Object.keys(CALL_ERRORS).join('|')})(?: \\((.*)\\))?$`, 's'),
		(call, error, why) => `${call}：${CALL_ERRORS[error]}${why ? `（${why}）` : ''}`],
	[/^in progress(?:: (.*))?$/s, (why) => `处理中${more(why)}`],
	[/^(\S+) (\S+) answered (\d{3})(.*)$/s, (method, url, code, rest) => `${method} ${url} 返回 ${code}${rest.replace(/^: /, '：')}`],
	// why a dirty row cannot be reverted
	[/^its values are too large to list$/, '该行的值过大，无法列出'],
	[/^the row was not there all the time$/, '该行曾被插入或删除'],
	[/^something else wrote the row inside of the branch$/, '分支执行期间该行被其他操作修改'],
	[/^(\S+) is NULL$/, (column) => `${column} 为 NULL`],
	[/^(.*) (?:is no whole or decimal number|has no number that can be added to)$/s, (column) => `${column} 不是整数或定点数`],
	[/^(.*) would be out of its range$/s, (column) => `${column} 将超出取值范围`],
	// why it is refused
	[/^transaction (\S+) began before this coordinator's store was replaced/, (xid) => `事务 ${xid} 开始于协调器的存储被更换或恢复之前，结果未知，请人工判断`],
	[/^no transaction (\S+): /, (xid) => `没有事务 ${xid}：从未在此开始、因重启而回滚，或结束已久`],
	[/^transaction (\S+) has no branch (\d+)$/, (xid, id) => `事务 ${xid} 没有分支 ${id}`],
	[/^transaction (\S+) is (\w+)(?:: (.*))?$/s, (xid, is, why) => `事务 ${xid} 的状态是“${status(is)}”${more(why)}`],
	[/^it is undecided: /, '尚未作出决议：请提交或回滚，或等待其超时回滚'],
	[/^there is nothing to retry before it is committed or rolled back$/, '提交或回滚之前没有可重试的内容'],
	[/^the saga is still running forward/, 'Saga 仍在正向执行：请先补偿，补偿失败时再强制结束'],
	[/^no attempt has failed yet/, '尚无失败的尝试：如不能等待，请先暂停'],
	[/^phase two is still running/, '二阶段仍在进行：请先暂停'],
	[/^it is paused: resume it first$/, '它已暂停：请先恢复'],
	[/^a saga holds no row locks$/, 'Saga 不持有全局锁'],
	[/^this branch has already completed/, '该分支已结束'],
	[/^this branch was force-completed$/, '该分支已强制结束'],
	[/^the whole transaction is paused: resume/, '整个事务已暂停：请恢复整个事务'],
	[/^this action does not apply to a single branch$/, '不能只对一个分支执行该操作'],
	[/^the transaction has changed since that revision/, '事务已发生变化：请查看后重试'],
	[/^the transaction is no longer active; check its outcome$/, '该事务已不在进行中，请查看其结果'],
	[/^the transaction has already completed with the opposite decision$/, '该事务已按相反的决议结束'],
	[/^it has already completed$/, '它已结束'],
	// what happened, or would
	[/^register branch (\d+) (\w+) on (.*), (\d+) lock keys?$/s, (id, mode, on, n) => `注册分支 ${id}（${mode}，${on}），${n} 个锁键`],
	[/^register branch (\d+) (\w+) on (.*), subscriber (.*) of topic (.*)$/s,
		(id, mode, on, who, topic) => `注册分支 ${id}（${mode}，${on}），主题 ${topic} 的订阅者 ${who}`],
	[/^register branch (\d+) (\w+) on (.*), to be delivered$/s, (id, mode, on) => `注册分支 ${id}（${mode}，${on}），待投递`],
	[/^(commit|rollback) decided, (\d+) branch(?:es)?(?:: (.*))?$/s, (what, n, why) => `决定${word(what)}，${n} 个分支${more(why)}`],
	[/^rollback (?:decided after timeout|after time-out decided), (\d+) branch(?:es)?(?:: (.*))?$/s, (n, why) => `决定超时回滚，${n} 个分支${more(why)}`],
	[/^step "(.*)" (ran|may have run) and was not compensated$/s, (step, how) => `步骤“${step}”${how === 'ran' ? '已' : '可能已'}执行，且未补偿`],
	[/^remaining deliveries cancelled \((\d+) of (\d+)\)(?:: (.*))?$/s, (n, all, why) => `已取消剩余投递（${n}/${all}）${why ? `：${why}` : ''}`],
	[/^cancelled before any delivery was due(?:: (.*))?$/s, (why) => `在任何投递到期之前已取消${why ? `：${why}` : ''}`],
	[/^branch (\d+): (\w+) -> (\w+)$/, (id, from, to) => `分支 ${id}：${branch(from)} → ${branch(to)}`],
	[/^transaction: (\w+) -> (\w+)(, completed|, it has ended)?$/,
		(from, to, end) => `事务：${status(from)} → ${status(to)}${end ? '，已结束' : ''}`],
	[/^delivery (\d+) to (.*) will be (attempted again|sent|sent, after its delay|dropped)$/s,
		(id, to, what) => `发往 ${to} 的投递 ${id} 将${word(what)}`],
	[/^delivery (\d+) to (.*) waits for an agent(?: of (.*))?: none is connected$/s,
		(id, to, of) => `发往 ${to} 的投递 ${id} 等待${agent(of)}：目前没有客户端连接`],
	[new RegExp(`^branch (\\d+): the waiting resolution will be applied: ${RESOLUTION}$`),
		(id, how) => `分支 ${id}：将执行待处理的决定：${word(how)}`],
	[/^task (\d+) "(.*)": counts as (compensated|done) without another call$/s,
		(task, step, is) => `任务 ${task}“${step}”不再调用，直接视为${is === 'done' ? '已完成' : '已补偿'}`],
	[/^the rest of the transaction is still rolled back: .* (\d+)$/, (id) => `事务的其余部分仍会回滚：该处理仅作用于分支 ${id} 的脏数据行`],
	[/^it is paused, so the resolution is applied only when it is resumed$/, '事务已暂停，该处理要等恢复后才会执行'],
	[/^skip a compensation only after you have undone its step by hand$/, '请先手工撤销该步骤，再跳过其补偿'],
	[/^skip a step only if its work is done$/, '仅在步骤已生效时才可跳过'],
	[/^that resolution has failed before, and fails again/, '该处理此前已失败，除非障碍已排除，否则会再次失败'],
	[/^a branch with dirty rows hangs again, unless/, '除非已手工修正，存在脏数据的分支会再次挂起'],
	[/^the transaction has completed since that revision/, '事务在预览之后已结束，该操作未执行'],
	[/^"seen" is not that of the present report/, '数据行在显示之后已变化：请重新查看'],
	[/^this delivery was force-completed, and cannot be replayed$/, '该投递已强制结束，无法重新投递'],
	[/^the resolution has no choice for (\d+) of the (\d+) dirty rows/, (n, all) => `${all} 行脏数据中有 ${n} 行未指定处理方式，因此不会写入任何数据`],
	[/^column (.*?) of (.*?) is (.*?), and would not hold (.*) as typed: the database would store (.*); nothing is undone$/s,
		(column, table, type, typed, stored) => `${table} 的列 ${column} 类型为 ${type}，无法按原样保存 ${typed}：数据库会存为 ${stored}；未撤销任何数据`],
	[/^writing the given values (\(.*?\)): (.*)$/s, (columns, error) => `写入指定值 ${columns} 时出错：${error}`],
	[/^the resolution is refused: (.*)$/s, (why) => `处理被拒绝${more(why)}`],
	[/^branch (\d+), (\w+) on (.*), (?:will|is to) be (committed|rolled back)(, after its delay|, in time)?$/s,
		(id, mode, on, what, later) => `分支 ${id}（${mode}，${on}）将${later ? '在到期时' : ''}${word(what)}`],
	[/^branch (\d+), (\w+) on (.*), was (\w+): (?:left unconfirmed|nobody confirms it any more)$/s,
		(id, mode, on, was) => `分支 ${id}（${mode}，${on}）的状态是“${branch(was)}”：不再等待确认`],
	[/^branch (\d+), (\w+) on (.*), is left unconfirmed \(last status: (\w+)\)$/s,
		(id, mode, on, was) => `分支 ${id}（${mode}，${on}）的状态是“${branch(was)}”：不再等待确认`],
	[/^branch (\d+), (\w+) on (.*), waits for an agent(?: of (.*))? to (commit it|roll it back): none is connected$/s,
		(id, mode, on, of, what) => `分支 ${id}（${mode}，${on}）等待${agent(of)}${ending(what)}：目前没有客户端连接`],
	// warnings
	[/^do not redo or undo the work of branch (\d+) by hand: .*? it stays prepared in (.*) as (.*), and its locks block/s,
		(id, database, name) => `切勿手工补做或撤销分支 ${id} 的变更：除非已经结束，它在 ${database} 中保持已准备状态，名称为 ${name}，其锁会阻塞其他写入`],
	[/^either let an agent(?: of (.*))? connect, which (commits|rolls back) branch (\d+), or run this in that database: (.*)$/s,
		(of, what, id, sql) => `让${agent(of)}连接并${ending(what)}分支 ${id}，或在该数据库中执行：${sql}`],
	[/^branch (\d+) may stay prepared in (.*), where its locks block .* lists it, (commit it|roll it back) there/s,
		(id, database, what) => `分支 ${id} 可能在 ${database} 中保持已准备状态并阻塞其他写入，其参与者不会再收到指令：若 pg_prepared_xacts 或 XA RECOVER 列出了它，请在数据库中${ending(what)}，切勿手工补做或撤销`],
	[/^do either before (\S+) \(tombstone_keep\)/, (at) => `请在 ${at}（tombstone_keep）之前完成其中一项：treatyd 不再记得该提交后，客户端会回滚已准备的分支`],
	[/^the same holds for (\d+) more XA branches/, (n) => `另有 ${n} 个 XA 分支同样如此，详见 treaty tx show`],
	[/^no agent ends a prepared branch while the rest/, '事务的其余部分暂停或待人工处理期间，客户端不会结束已准备的分支'],
	[/^do not redo or undo the work of a captured branch/, '切勿手工补做或撤销捕获分支的变更：客户端仍会对其数据行执行决议'],
	[/^a captured branch has dirty rows or has failed/, '有捕获分支存在脏数据行或已失败，该事务在其数据库中的行将保持已修改状态并继续被锁定，成为孤立的行：请改为处理该分支（treaty tx resolve），或排除原因后重试；其他数据库中的行由客户端按决议处理'],
	[/^do not redo the work of an AT branch/, '切勿手工补做 AT 分支：其变更已在数据库中提交'],
	[/^an AT branch keeps its changes unless/, 'AT 分支的变更会保留，除非未收到响应的尝试已将其撤销：仅当 treaty tx show XID --undo DSN 显示变更仍在时才可手工撤销'],
	[/^an XA branch with a heuristic outcome has already ended/, '出现启发式结果的 XA 分支已在数据库中结束：修正之前请先核对数据'],
	[/^a message is not delivered again/, '消息不会再次投递，但未收到响应的尝试可能已送达：手工补做之前请先核对消费者的数据'],
	[/^a participant is not called again/, '不会再调用参与者，但未收到响应的尝试可能已生效：手工补做之前请先核对其数据'],
	[/^a prepared XA branch keeps its locks in the database/, '已准备的 XA 分支仍持有数据库中的锁，暂停期间会阻塞其他写入'],
	[/^an agent's recovery may still apply the decision/, '客户端的恢复流程仍可能对该分支执行决议；如需阻止，请暂停整个事务'],
	[/^no agent is connected for (.*), so this takes effect only/s, (on) => `${on} 没有已连接的客户端，该操作要等客户端连接后才会生效`],
	[/^the producer has not committed this message/, '生产者尚未提交该消息，其本地事务可能已回滚：请先核对其数据'],
	[/^the application has not asked to commit/, '应用尚未请求提交，可能只完成了部分工作，例如已扣款但未入账：请确认没有缺少分支，否则请回滚'],
	// what happened, or would, continued
	[/^rows under capture stay locked until an agent applies the decision; /,
		() => '捕获的行在客户端执行决议之前保持锁定；若无法执行，请用 treaty at resolve 结束它们'],
	[/^rows under capture may still follow the decision; /, () => '捕获的行仍可能按决议处理；如需阻止，请暂停整个事务'],
	[/^a transaction is half-restored: /, () => '有事务仅恢复了一部分：它已提交，但数据库中只有它的部分变更'],
	[/^new global transactions fail until "treaty at drain" ends(?:: process (\S+), role (.*), backend pid (\d+))?$/s,
		(process, role, pid) => `treaty at drain 结束之前，新的全局事务都会失败${pid ? `：进程 ${process}，角色 ${role}，后端 pid ${pid}` : ''}`],
	[/^branch (\d+): (\w+), (?:no action needed|nothing to be done)$/, (id, is) => `分支 ${id}：${branch(is)}，无需操作`],
	[/^branch (\d+): (\w+), attempt (\d+)(?:, delivered to (.*))?$/s,
		(id, is, n, to) => `分支 ${id}：${branch(is)}，第 ${n} 次尝试${to ? `，已投递到 ${to}` : ''}`],
	[/^branch (\d+): (\w+), attempt (\d+): (.*)$/s, (id, is, n, notes) => `分支 ${id}：${branch(is)}，第 ${n} 次尝试：${
		notes.replace(/wrote (\d+) more rows?$/, '另写入 $1 行').replace(/(^|; )wrote /g, '$1已写入 ').replace(/(^|; )inserted /g, '$1已插入 ')}`],
	[/^branch (\d+): (\w+)$/, (id, is) => `分支 ${id}：${branch(is)}`],
	[/^branch (\d+) attempt (\d+) failed: (\w+): (.*)$/s,
		(id, n, is, why) => `分支 ${id} 第 ${n} 次尝试失败：${branch(is)}${more(why)}`],
	[/^branch (\d+) attempt (\d+): (.*)$/s, (id, n, what) => `分支 ${id} 第 ${n} 次尝试${more(what)}`],
	[new RegExp(`^branch (\\d+) resolved: ${RESOLUTION}(?:: (.*))?$`, 's'),
		(id, how, why) => `分支 ${id} 已处理：${word(how)}${why ? `：${why}` : ''}`],
	[/^branch (\d+): lock (.*) released(?: by (.*?))?(?:: (.*))?$/s,
		(id, key, who, why) => `分支 ${id}：锁 ${key} 已释放${by(who)}${why ? `：${why}` : ''}`],
	[/^branch (\d+) ((?:paused|stopped|resumed)\b.*)$/s, (id, what) => `分支 ${id} ${zh(what)}`],
	[new RegExp(`^${anyOf('paused', 'resumed', 'force-completed', 'deleted')}(?: by (.*?))?(?:: (.*))?$`, 's'),
		(what, who, why) => `${word(what)}${by(who)}${why ? `：${why}` : ''}`],
	[/^retry (?:requested|asked)(?:: (.*))?$/s, (why) => `请求重试${why ? `：${why}` : ''}`],
	[/^and (\d+) more$/, (n) => `还有 ${n} 项`],
	// messages
	[/^undecided after (\d+) ms: (?:checking back with (.*)|(.*) is asked whether it was committed)$/s,
		(ms, who, formerWho) => `${ms} 毫秒后仍未决定：向 ${who ?? formerWho} 回查`],
	[/^check(?:-back)? (\d+): (?:outcome not known yet, will retry|not known yet, to be asked again): (.*)$/s,
		(n, why) => `第 ${n} 次回查：结果未定，稍后重试${more(why)}`],
	[/^the local transaction is still open$/, '本地事务仍未结束'],
	[/^(?:the response gave no outcome|no answer that says yes or no)$/, '响应没有说明是否已提交'],
	[/^(.*) (?:reported|says) that the local transaction was (committed|rolled back)$/s,
		(who, what) => `${who} 报告本地事务已${word(what)}`],
	// sagas that a service runs itself
	[/^(.*): (?:asking (\S+)|(\S+) is told) to (compensate|continue|undo|go on with) the saga$/s,
		(why, who, formerWho, what) => `${zh(why)}：通知 ${who ?? formerWho} ${word(what)}该 Saga`],
	[/^attempt (\d+) to end the saga failed, (?:will )?(compensate|continue|back|forward) next: (.*)$/s,
		(n, way, why) => `第 ${n} 次结束该 Saga 的尝试失败，下次${word(way)}${more(why)}`],
	[/^(?:timed out|no end) after (\d+) ms$/, (ms) => `${ms} 毫秒后超时`],
	[/^rollback (?:requested|asked)$/, '请求回滚'],
	[/^(?:the saga engine could not proceed|its engine got stuck)$/, 'Saga 引擎无法继续'],
	[/^(?:the saga engine reported success|its engine says that it is done)$/, 'Saga 引擎报告成功'],
	[/^(?:the saga engine reported success|its engine says that it is done), but may be /, 'Saga 引擎报告成功，但可能正在补偿'],
	[/^(?:the saga engine reported a complete rollback|its engine says that nothing of it is left)$/, 'Saga 引擎报告已完全回滚'],
	[/^only the engine that runs this saga/, '只有执行该 Saga 的引擎才能报告其成功'],
	[/^step (\d+): (\w+)$/, (id, is) => `步骤 ${id}：${branch(is)}`],
	// sagas
	[/^saga begun: machine (.*?)(?: version (\S+?))?(, inline definition|, a document of its own)?(?:, business key (.*))?$/s,
		(name, version, own, key) =>
			`Saga 开始：状态机 ${name}${version ? ` 版本 ${version}` : ''}${own ? '（自带定义）' : ''}${key ? `，业务键 ${key}` : ''}`],
	[new RegExp(`${TASK}call (.*)$`, 's'), (n, name, of, attempt, to) => `${taskName(n, name, of, attempt)}：调用 ${to}`],
	[new RegExp(`${TASK}${TASK_RESULT}(?:: (.*))?$`, 's'),
		(n, name, of, attempt, is, why) => `${taskName(n, name, of, attempt)}：${word(is)}${more(why)}`],
	[/^saga (running|compensating|hung|succeeded|failed|compensated)(?:: (.*))?$/s,
		(is, why) => `Saga ${run(is)}${more(why)}`],
	[/^waiting for an answer to "(.*)" until (\S+?)(?:, and to (\d+) more)?$/s,
		(step, until, n) => `等待对步骤“${step}”的答复，截止于 ${until}${n ? `，另有 ${n} 项` : ''}`],
	[/^(?:step "(.*?)"|task (\d+)) is (completed|refused)(?:: (.*))?$/s,
		(step, task, what, why) =>
			`${step ? `步骤“${step}”` : `任务 ${task}`}${what === 'completed' ? '已完成' : '已被拒绝'}${why ? `：${why}` : ''}`],
	[/^(?:the )?(result|input) (?:supplied by the operator|that the operator gives): (.*)$/s,
		(what, json) => `操作员给出的${what === 'input' ? '输入' : '结果'}：${json}`],
	[/^"(.*)" already has a different answer/s, (step) => `步骤“${step}”已有不同的答复，以第一个为准`],
	[/^no answer to "(.*)" arrived before its deadline/s, (step) => `步骤“${step}”未及时得到答复，视为拒绝`],
	[/^step "(.*?)" is (completed|refused) in advance(?:: (.*))?$/s,
		(step, what, why) => `步骤“${step}”${what === 'completed' ? '已提前完成' : '已被提前拒绝'}${why ? `：${why}` : ''}`],
	[/^task (\d+) "(.*)": warning: the name repeats without an argument/s,
		(task, step) => `任务 ${task}“${step}”：警告：名称重复且没有参数，若重放顺序不同，会把一个步骤误认为另一个`],
	[/^task (\d+) "(.*)": takes the answer that was kept for it$/s, (task, step) => `任务 ${task}“${step}”：采用已保存的答复`],
	[/^task (\d+) "(.*?)": (.*) is absent, and was read as null$/s,
		(task, step, value) => `任务 ${task}“${step}”：${value} 不存在，按 null 处理`],
	[/^(\S+) is absent, and has no default/s, (value) => `${value} 不存在，且没有默认值（?:）`],
	[/^sleeping in step "(.*)" until (\S+?)(?:, and in (\d+) more)?$/s,
		(step, until, n) => `在步骤“${step}”休眠至 ${until}${n ? `，另有 ${n} 项` : ''}`],
	[/^step "(.*)" is a point of no return and may have run/s, (step) => `步骤“${step}”是不可回退点且可能已执行，因此不做任何补偿`],
	[/^the saga is past its point of no return: step "(.*)" may have run; (refuse)?/s,
		(step, waits) => `Saga 已越过不可回退点：步骤“${step}”可能已执行；${waits ? '如需补偿，请拒绝该步骤' : '只有挂起时才能由操作员补偿'}`],
	[/^the saga has failed, but step "(.*)"(, among others in early_answers,)? was completed early and (?:(is a point)|(the code))?/s,
		(step, more, pivot, code) => `Saga 已失败，但步骤“${step}”${more ? '等' : ''}已提前完成，且${pivot ? '是不可回退点' : code ? '代码从未等待过它' : '从未在其循环或子状态机中执行，无法补偿'}：请手工撤销后跳过`],
	[/^step "(.*)" was completed early and cannot be compensated/s, (step) => `步骤“${step}”已提前完成且无法补偿：请手工撤销后跳过，不要指定任务或结果`],
	[/^the wait of "(.*)" is over and its action may have run/s, (step) => `步骤“${step}”的等待已结束，其动作可能已执行，须由操作员跳过或补偿`],
	[/^the machine has reached a CompensationTrigger$/, '状态机已到达 CompensationTrigger'],
	[/^"(.*)" has failed, and accepts no answer$/s, (step) => `步骤“${step}”已失败，不接受答复`],
	[/^nobody answered in time$/, '未及时得到答复'],
	[/^the deadline to answer "(.*)" has passed/s, (step) => `步骤“${step}”的答复时间已过，视为拒绝`],
	[/^the saga is compensating, and "(.*)" no longer accepts an answer$/s, (step) => `Saga 正在补偿，步骤“${step}”不再接受答复`],
	[/^an operator has skipped "(.*)"$/s, (step) => `操作员已跳过步骤“${step}”`],
	[/^operator: (forward|compensate|skip)(?:: (.*))?$/s, (what, why) => `操作员：${word(what)}${why ? `：${why}` : ''}`],
	// a saga's errors and refusals
	[/^no answer in time$/, '响应超时'],
	[/^nobody was there to take it$/, '没有可用的参与者'],
	[/^in progress for too long$/, '处理时间过长'],
	[/^the saga's time is over$/, 'Saga 已超过截止时间'],
	[/^an attempt that has timed out is still running/, '已超时的尝试仍在执行，下一次尝试正在等待它'],
	[/^by its Status it is not undone$/, '根据其 Status，该步骤未被撤销'],
	[/^the machine around it is undone$/, '外层状态机正在补偿'],
	[/^no choice fits, and there is no Default$/, '没有匹配的分支条件，且未设置 Default'],
	[/^too many tasks$/, '任务过多'],
	[/^the collection of the loop is not an array$/, '循环的集合不是数组'],
	[/^the input and the journal exceed saga_data_max/, '输入和日志超过 saga_data_max：请返回更小的结果'],
	[/^an operator has ended the run without the rest of its function$/, '操作员已结束该 Saga，其函数的剩余部分未执行'],
	[/^the saga's function has failed, and not at its last step/, 'Saga 函数已失败，且不在最后一步，因此无法跳过步骤：请部署修复后的代码并继续执行。如需不执行剩余部分直接提交，请跳过任务“fail”并给出结果'],
	[/^no step is failing, so there is nothing to retry$/, '没有失败的步骤，无需重试'],
	[/^no matching task is failing/, '没有匹配的失败任务，无需跳过'],
	[/^it is already compensating, and no compensation is failing$/, '已在补偿，且没有失败的补偿'],
	[/^a step that waited for an answer is not asked twice/, '等待答复的步骤不会再次询问：请跳过或补偿'],
	[/^it is too late to cancel: /, '已无法取消：投递已到期或已发出'],
	[/^branch (\d+) of transaction (\S+) is not a dead letter/, (id) => `分支 ${id} 不是死信：它已送达、已强制结束，或仍在重试`],
	// users, tokens and keys
	[/^the name must have 1 to (\d+) characters$/, (n) => `用户名须为 1 到 ${n} 个字符`],
	[/^the name must begin with a-z or 0-9$/, '用户名须以小写字母或数字开头'],
	[/^the name may have (.*) only$/, (allowed) => `用户名只能包含 ${allowed}`],
	[/^the password must have at (least|most) (\d+) bytes$/, (end, n) => `密码${end === 'least' ? '至少' : '最多'}为 ${n} 字节`],
	[/^the password must not have control characters$/, '密码不能包含控制字符'],
	[/^the password must not be the name of the user$/, '密码不能与用户名相同'],
	[/^the name or the password is wrong/, '用户名或密码错误，或该用户已停用'],
	[/^(.*) is the last administrator; /s, '这是最后一位管理员：请先将管理员角色授予其他用户'],
	[/^this user already exists$/, '该用户已存在'],
	[/^the old password is wrong$/, '当前密码错误'],
	[/must differ from the old password$/, '新密码不能与当前密码相同'],
	[/^the name of an application is 1 to (\d+) bytes/, (n) => `应用名称须为 1 到 ${n} 字节，且不含控制字符`],
	// An error's name stays, because definitions match it. Its message may be one of the above.
	[/^([\w.]+): (.*)$/s, (name, message) => (zh(message) === message ? `${name}: ${message}` : name + more(message))],
];

function zh(text: string): string {
	for (const [pattern, then] of RULES) {
		const found = pattern.exec(text);
		if (found) return typeof then === 'string' ? then : then(...found.slice(1));
	}
	return text;
}

/* The places where the coordinator names a status. The same word in a reason or an error stays. */
const STATUS_PLACES: [RegExp, string][] = [
	[/^((?:branch|step) \d+(?: attempt \d+ failed)?: )(\w+)(?: -> (\w+))?/, 'branch'],
	[/^(branch \d+, \w+ on .*, is left unconfirmed \(last status: )(\w+)/s, 'branch'],
	[/^(transaction: )(\w+) -> (\w+)/, 'status'],
];

function en(stored: string): string {
	const text = stored.replace(
		/^(branch \d+, \w+ on .*), was (\w+): (?:left unconfirmed|nobody confirms it any more)$/s,
		'$1, is left unconfirmed (last status: $2)',
	);
	for (const [pattern, kind] of STATUS_PLACES) {
		const found = pattern.exec(text);
		if (!found) continue;
		const statuses = found.slice(2).filter(Boolean).map((name) => {
			const key = `${kind}.${name}`;
			return hasKey(key) ? translate('en', key).replace(/^./, (first) => first.toLowerCase()) : name;
		});
		return found[1] + statuses.join(' → ') + text.slice(found[0].length);
	}
	return text.replace(/^unknown: /, 'outcome unknown: ');
}

/* The sentences with a time, which is shown like every other. */
const DEADLINE = /^(?:waiting for an answer to ".*" until|sleeping in step ".*" until|do either before) (\d{4}-[\d-]+T[\d:.]+Z)/s;

export function said(text: string, lang: Lang = language.get()): string {
	const shown = lang === 'zh' ? zh(text) : en(text);
	const at = DEADLINE.exec(text)?.[1];
	return at ? shown.replace(at, instant(at)) : shown;
}

/* A line of the timeline, which shows the branch id in a column of its own. */
export function eventText(line: Line, branches: Branch[], lang: Lang = language.get()): string {
	if (!line.branch) return said(line.text, lang);
	const { resource, database } = branches.find(({ id }) => id === line.branch) ?? {};
	const text = database ? line.text.replace(` on ${resource},`, () => ` on ${database},`) : line.text;
	return said(text, lang)
		.replace(/^register branch \d+ (\w+)/, '$1 branch')
		.replace(/^注册分支 \d+/, '注册分支')
		.replace(/^(?:branch|分支) \d+[:,：]? ?/, '');
}
