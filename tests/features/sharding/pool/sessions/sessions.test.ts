/** Which connections a session takes and returns, and in which order it locks, commits and gives up. */
import { type Answer, failure } from '../../plans/scripted.ts'
import { bucketIs, sessionTable } from './table.ts'

/** The key 8 is in `a`, and 7 is in `b`. */
const write = (key: number) => `DELETE FROM orders WHERE user_id = ${key}`
const read = (key: number) => `SELECT id FROM orders WHERE user_id = ${key}`
const insert = {
  text: 'INSERT INTO orders (id, user_id, cents) VALUES (?, ?, ?)',
  values: [1, 7, 2],
}
const byId = 'SELECT cents FROM orders WHERE id = 1'
const job = 'INSERT INTO holdfast_job VALUES (1)'
const atomic = { isAtomic: true }
const lost = failure({ code: 'ECONNRESET' }, 'lost')
const rejected = (code = '23505', errno = 1062) =>
  failure({ code, severity: 'ERROR', errno, sqlState: '23000' })
const ok = (count: number) => Array(count).fill('ok').join(' ')
const wait =
  (ms: number) =>
  ({ advance }) =>
    advance(ms)
const close = ({ session }) => session.close()
const withoutDefault = ({ router }) => Object.assign(router.set, { defaultDatabase: undefined })

sessionTable('statements outside a transaction', {
  'a write has a transaction of its own': {
    steps: [write(7), read(7), 'SELECT 1', ''],
    ends: ok(4),
  },
  'a row by its primary key, which a transaction first seeks under its own key': {
    steps: [byId, 'BEGIN', write(7), byId],
    ends: { postgres: ok(4) },
  },
  'an error rolls a write back': {
    steps: [write(7)],
    answers: [[/DELETE/, rejected()]],
    ends: '23505',
  },
  'a lost connection': {
    steps: [write(7), write(8), read(8), 'SELECT 1', 'SELECT 1 FROM holdfast_job'],
    answers: [
      [/^b: COMMIT/, lost, 1],
      [/^a: .*(orders|holdfast_job)/, lost],
      [/^a: SELECT 1$/, lost, 1],
    ],
    ends: 'unknown not-applied not-applied ok not-applied',
  },
  'an error of a health check': {
    steps: ['SELECT 1'],
    answers: [[/^a: /, rejected()]],
    ends: '23505',
  },
  'the session closes during a write': {
    steps: [{ text: write(7), meanwhile: close }],
    answers: [[/DELETE/, 'wait']],
    ends: 'not-applied',
  },
  'an INSERT carries its fence': {
    steps: [insert, 'INSERT INTO orders VALUES (1, 7)'],
    ends: { mysql: ok(2) },
  },
  'and the guard, if a trigger or a reference needs it': {
    steps: [
      insert,
      'INSERT INTO items (id, user_id) VALUES (1, 7)',
      'INSERT INTO events (id, user_id) VALUES (1, 7)',
    ],
    shop: { facts: [['trigger', 'events_1']] },
    ends: { mysql: ok(3) },
  },
  'without autocommit': {
    steps: [insert],
    answers: [[/INSERT/, { serverStatus: 1 }]],
    ends: { mysql: 'ok' },
  },
  'the fence of an INSERT refuses, or its message counts rows': {
    steps: [insert, insert],
    answers: [
      [/INSERT.*IF\(/, rejected('ER', 1690), 1],
      [/INSERT.*IF\(/, Object.assign(rejected(), { sqlMessage: 'too long at row 12' })],
    ],
    ends: { mysql: ok(2) },
  },
  'an INSERT fails, or gets no answer': {
    steps: [insert, insert],
    answers: [
      [/INSERT/, rejected(), 1],
      [/INSERT/, lost],
    ],
    ends: { mysql: '23505 unknown' },
  },
  'the session closes during an INSERT': {
    steps: [{ ...insert, meanwhile: close }],
    answers: [[/INSERT/, 'wait']],
    ends: { mysql: 'unknown' },
  },
  commands: {
    steps: [
      'DO 0',
      'LISTEN x',
      'SHOW WARNINGS',
      { text: 'SELECT ?, ?', values: [1] },
      { text: 'DROP TABLE t', values: [1] },
      'SELECT lastval() FROM orders',
    ],
    ends: { mysql: 'ok invalid invalid invalid invalid invalid' },
  },
  'several statements in a text': {
    steps: [
      `${write(7)}; ${read(7)}`,
      `${write(7)}; COMMIT; ${write(8)}; LISTEN x`,
      { text: 'SELECT ?; SELECT 2', values: [1] },
      { text: 'SELECT 1; SELECT 2', isSingle: true },
    ],
    ends: { postgres: 'ok invalid 42601 42601', mysql: 'ok invalid ok invalid' },
  },
  EXPLAIN: {
    steps: [
      `EXPLAIN ${read(7)}`,
      'EXPLAIN SELECT $1',
      'EXPLAIN SELECT lastval()',
      'EXPLAIN SELECT pg_advisory_lock(1)',
      'EXPLAIN ANALYZE SELECT pg_advisory_lock(1)',
      'EXPLAIN ANALYZE SELECT 1',
      'BEGIN',
      write(7),
      `EXPLAIN ANALYZE ${write(7)} AND id = lastval()`,
    ],
    ends: { postgres: `ok invalid invalid ok invalid ${ok(4)}` },
  },
  'explain() runs nothing': {
    pool: { isExplaining: true },
    shop: { databases: ['a'] },
    steps: [
      write(7),
      'BEGIN',
      'SELECT 1; SELECT 2',
      '',
      withoutDefault,
      'SELECT 1 FROM notes',
      'DELETE FROM notes',
      'SELECT 1 FROM notes FOR UPDATE',
    ],
    ends: { mysql: 'ok invalid invalid invalid ok invalid invalid' },
  },
  'without a default database': {
    steps: [withoutDefault, job, "SELECT nextval('s')"],
    ends: { postgres: 'invalid invalid' },
  },
})

sessionTable('transactions', {
  'it begins where it is needed, with its modes and savepoints': {
    steps: [
      'BEGIN ISOLATION LEVEL REPEATABLE READ',
      'SAVEPOINT a',
      'SET CONSTRAINTS ALL DEFERRED',
      write(7),
      'SET CONSTRAINTS ALL IMMEDIATE',
      'SELECT 1',
      'SELECT id FROM products',
      read(8),
      'RELEASE a',
      'COMMIT',
    ],
    ends: { postgres: ok(10) },
  },
  'a rollback to a savepoint frees it from its key': {
    steps: [
      'BEGIN',
      'SAVEPOINT a',
      write(7),
      'SAVEPOINT a',
      'RELEASE SAVEPOINT a',
      'ROLLBACK TO SAVEPOINT a',
      write(8),
      'COMMIT',
    ],
    ends: { postgres: ok(8), mysql: `${ok(5)} ER_SP_DOES_NOT_EXIST invalid ok` },
  },
  'an error aborts it on Postgres': {
    steps: ['BEGIN', write(7), write(9), read(7), 'COMMIT'],
    ends: { postgres: 'ok ok invalid 25P02 ok', mysql: 'ok ok invalid ok ok' },
  },
  'control in the wrong place': {
    steps: [
      'SAVEPOINT a',
      'RELEASE SAVEPOINT a',
      'SET TRANSACTION READ ONLY',
      'BEGIN',
      'SET TRANSACTION READ ONLY',
      read(7),
      'BEGIN',
      write(7),
      'ROLLBACK',
    ],
    ends: {
      postgres: `25P01 25P01 ${ok(5)} 25006 ok`,
      mysql: 'ok ER_SP_DOES_NOT_EXIST ok ok ER_CANT_CHANGE_TX_CHARACTERISTICS ok ok ok ok',
    },
  },
  'SERIALIZABLE stays with one key': {
    pool: atomic,
    steps: [read(9), 'SELECT id FROM orders', 'SELECT 1 FROM holdfast_job'].flatMap((text) => [
      'BEGIN ISOLATION LEVEL SERIALIZABLE',
      read(7),
      text,
      'ROLLBACK',
    ]),
    ends: { postgres: Array(3).fill('ok ok invalid ok').join(' ') },
  },
  'a lost connection fails all of it': {
    steps: ['BEGIN', read(8), write(7), read(8), 'COMMIT'],
    answers: [[/DELETE/, lost]],
    ends: 'ok ok not-applied not-applied not-applied',
  },
  'MySQL says whether an error has ended it': {
    steps: Array(3)
      .fill(['BEGIN', write(7)])
      .flat(),
    answers: [
      [/DELETE/, rejected('A', 1213), 1],
      [/DELETE/, rejected('B', 1020), 1],
      [/DELETE/, rejected('C', 1205)],
      [/DO 0/, { serverStatus: 2 }, 1],
      [/DO 0/, { serverStatus: 1 }],
    ],
    ends: { mysql: 'ok A ok B ok C' },
  },
  'MySQL undoes a statement of several parts': {
    steps: [
      'BEGIN',
      'DELETE FROM events WHERE user_id = 7',
      'DELETE FROM events WHERE user_id = 7',
      read(7),
    ],
    answers: [
      [/DELETE FROM events_1/, rejected()],
      [/ROLLBACK TO/, [], 1],
      [/ROLLBACK TO/, rejected()],
    ],
    ends: { mysql: 'ok 23505 23505 ER_XA_RBROLLBACK' },
  },
  'it looks for keys and unique values beside its snapshot': {
    steps: [
      'BEGIN',
      write(7),
      'DELETE FROM orders WHERE cents = 1',
      "INSERT INTO users VALUES (7, 'ann')",
      'ROLLBACK',
    ],
    ends: ok(5),
  },
  'also in a snapshot of Postgres': {
    steps: [
      'BEGIN ISOLATION LEVEL REPEATABLE READ',
      read(7),
      "INSERT INTO users VALUES (7, 'ann')",
    ],
    ends: { postgres: ok(3) },
  },
  'the last value is in the database of the last write': {
    pool: atomic,
    steps: [
      'BEGIN',
      write(7),
      'SELECT last_insert_id()',
      `${read(8)} AND id = last_insert_id()`,
      `${write(8)} AND id = last_insert_id()`,
    ],
    ends: { mysql: 'ok ok ok invalid invalid' },
  },
  "Holdfast's own tables": {
    steps: [
      'BEGIN',
      'DELETE FROM holdfast_inbox',
      write(7),
      'DELETE FROM holdfast_inbox',
      job,
      'BEGIN',
      job,
      'DELETE FROM holdfast_inbox',
      write(7),
    ],
    ends: { mysql: 'ok invalid ok ok invalid ok ok ok invalid' },
  },
})

const both = ['BEGIN', write(7), write(8), 'COMMIT']
const jobFirst = ['BEGIN', job, write(7), 'COMMIT']
const recorded: Answer = [/INTO holdfast_branch/, [{}]]
const twoPhases = (steps: string[], end: string, ...answers: Answer[]) => ({
  pool: atomic,
  steps,
  answers: [...answers, recorded],
  ends: { postgres: `ok ok ok ${end}` },
})
const decision = (note: string): Answer => [/beside: decide/, [{ note }]]

sessionTable('atomic commits', {
  'the first database decides': {
    pool: atomic,
    steps: both,
    answers: [[/^b: INSERT INTO holdfast_branch/, [{}]]],
    ends: ok(4),
  },
  'one writer needs no prepare': twoPhases(['BEGIN', read(8), write(7), 'COMMIT'], 'ok'),
  'the database of a job commits last': {
    pool: atomic,
    steps: jobFirst,
    answers: [[/^a: INSERT INTO holdfast_branch/, [{}]]],
    ends: ok(4),
  },
  'also if it began second': twoPhases(['BEGIN', write(7), job, 'COMMIT'], 'ok'),
  'a prepare fails': twoPhases(both, '23505', [/branch prepare/, rejected()]),
  'and so does the rollback': twoPhases(
    both,
    '23505',
    [/branch prepare/, rejected()],
    [/rolled-back/, lost],
  ),
  'a recovery has decided first': twoPhases(both, 'not-applied', [/INTO holdfast_branch/, []]),
  'also for a job': twoPhases(
    jobFirst,
    'not-applied',
    [/INTO holdfast_branch/, []],
    decision('rolled-back'),
  ),
  'the decision got no answer, and has committed': twoPhases(
    both,
    'ok',
    [/^b: COMMIT/, lost],
    decision('committed'),
  ),
  'or has not': twoPhases(both, 'not-applied', [/^b: COMMIT/, lost]),
  'or nobody knows': twoPhases(both, 'unknown', [/^b: COMMIT|beside: decide/, lost]),
  'a branch commits on another connection': twoPhases(both, 'ok', [/branch committed/, lost]),
  'or was rolled back by hand': twoPhases(
    both,
    'unknown',
    [/branch committed/, lost],
    [/finish/, [{ status: 'rolled-back' }]],
  ),
  'a job stays prepared while another branch does': twoPhases(jobFirst, 'unknown', [
    /^b: (branch|beside: finish) committed/,
    lost,
  ]),
})

const lock = 'SELECT pg_advisory_lock(1)'
const holdsLock: Answer = [/FROM pg_locks/, [{}], 1]

sessionTable('the state of a connection', {
  'settings follow the session': {
    steps: [
      "SET timezone = 'x'",
      read(7),
      'BEGIN',
      "SET LOCAL role = 'x'",
      write(7),
      'COMMIT',
      read(7),
      'RESET ALL',
      read(7),
    ],
    ends: { postgres: ok(9) },
  },
  'RESET ALL keeps the role, and DISCARD ALL does not': {
    steps: [
      "SELECT set_config('role', 'x', false)",
      'RESET ALL',
      read(7),
      'DISCARD ALL',
      read(7),
      'BEGIN',
      'DISCARD ALL',
    ],
    ends: { postgres: `${ok(6)} invalid` },
  },
  'on MySQL they outlast a rollback': {
    steps: [
      'BEGIN',
      read(7),
      'SAVEPOINT a',
      'SET @x = 1',
      'ROLLBACK TO SAVEPOINT a',
      'ROLLBACK',
      read(8),
    ],
    ends: { mysql: ok(7) },
  },
  'settings that the pool cannot carry': {
    steps: [
      'SET autocommit=true ',
      'SET autocommit = 10',
      'SET autocommit = 0, @x = 1',
      'SET sql_select_limit = 1',
      'SET @x = row_count  ()',
    ],
    ends: { mysql: 'ok invalid invalid invalid invalid' },
  },
  'an advisory lock keeps its connection': {
    steps: [lock, read(8), write(7), 'SELECT pg_advisory_unlock(1)', read(8)],
    answers: [holdsLock],
    ends: { postgres: ok(5) },
  },
  'also beyond a transaction, until the session closes': {
    steps: ['BEGIN', lock, 'COMMIT'],
    answers: [holdsLock],
    ends: { postgres: ok(3) },
  },
  'its loss is reported once': {
    steps: [lock, read(8), read(7), read(7)],
    answers: [holdsLock, [/^a: .*orders/, lost]],
    ends: { postgres: 'ok not-applied not-applied ok' },
  },
  'named locks are counted': {
    steps: [
      'get_lock(0, 0)',
      'get_lock(1, 0)',
      'get_lock(1, 0)',
      'release_lock(0)',
      'is_used_lock(1)',
      'release_lock(1)',
      'release_lock(1)',
      'get_lock(0, 0), get_lock(0, 0)',
      'release_lock(1)',
      'release_all_locks()',
    ].map((call) => `SELECT ${call}`),
    answers: [
      [/lock\(0/, [[0]]],
      [/lock\(1/, [[1]]],
    ],
    ends: { mysql: ok(10) },
  },
  'the lock of a transaction is checked before its commit': {
    steps: ['BEGIN', 'SELECT pg_advisory_xact_lock(1)', write(7), 'COMMIT'],
    answers: [[/^a: .*SELECT 1$/, lost]],
    ends: { postgres: 'ok ok ok not-applied' },
  },
  'currval() follows nextval()': {
    steps: ['BEGIN', "SELECT nextval('s')", "SELECT currval('s')"],
    ends: { postgres: ok(3) },
  },
})

const blocking: Answer = [/pg_blocking_pids/, [{}]]
const waiting: Answer = [/^b: SELECT 1 FROM pg_locks/, [{}]]
const slow = (meanwhile, ...answers: Answer[]) => ({
  steps: ['BEGIN', read(8), { text: read(7), meanwhile }, wait(5_000)],
  answers: [[/^b: SELECT id/, 'wait'] as const, ...answers],
})
const checksTwice = async ({ advance, session }) => {
  await advance(1_000)
  await advance(1_000)
  await session.close()
}
const beside = (...answers: Answer[]) => ({
  steps: [
    'BEGIN',
    read(8),
    { text: "INSERT INTO users VALUES (8, 'ann')", meanwhile: wait(1_000) },
  ],
  answers: [[/^a: .*holdfast_kind/, 'wait', 1] as const, ...answers],
})

sessionTable('deadlocks that no database sees', {
  'it blocks a migration in one database, and waits for one in another': {
    ...slow(wait(1_000), blocking, waiting),
    ends: { postgres: 'ok ok 40P01' },
  },
  'it blocks nothing': { ...slow(checksTwice, waiting), ends: { postgres: 'ok ok not-applied' } },
  'its statement is only slow': {
    ...slow(checksTwice, blocking),
    ends: { postgres: 'ok ok not-applied' },
  },
  'the check fails': {
    ...slow(checksTwice, [/pg_blocking_pids/, rejected()]),
    ends: { postgres: 'ok ok not-applied' },
  },
  'a slow read beside the transaction is repeated with a timeout': {
    ...beside(),
    ends: { mysql: ok(3) },
  },
  'which DDL makes run out': {
    ...beside([/^a: .*holdfast_kind/, rejected('ER', 1205)]),
    ends: { mysql: 'ok ok ER_LOCK_DEADLOCK' },
  },
  "a lock timeout that comes early is the user's own": {
    pool: atomic,
    steps: both.slice(0, 3),
    answers: [[/^a: DELETE/, rejected('55P03')]],
    ends: { postgres: 'ok ok 55P03' },
  },
})

const moving = { moving: ['b'] }
const refusing = (state: string) => ({
  shop: moving,
  steps: ['SET TRANSACTION ISOLATION LEVEL READ COMMITTED', 'BEGIN', read(7), write(7)],
  answers: [bucketIs(1, state, 1)],
})
const lateOnMysql = (state: string) => ({
  steps: ['BEGIN', read(7), write(7)],
  answers: [bucketIs(1, state, 1)],
})
/** The bucket of 7 goes to `a`, at the next version of both databases. */
function move({ views, router }) {
  const [a, b] = views
  const next = { ...a, version: 2, buckets: new Map([...a.buckets, ...b.buckets]) }
  Object.assign(router, {
    owners: ['a', 'a'],
    cachedViews: () => [next],
    locate: async () => [next],
  })
}

sessionTable('buckets in a move', {
  'a new transaction begins again': {
    steps: [write(7)],
    answers: [bucketIs(1, 'frozen', 1)],
    ends: 'ok',
  },
  'also after a deadlock with the mover': {
    steps: [{ text: write(7), meanwhile: wait(100) }],
    answers: [[/bucket IN/, rejected('40P01', 1213), 1]],
    ends: 'ok',
  },
  'and in a newer map, if its database has failed': {
    steps: [({ router }) => Object.assign(router, { reload: async () => true }), write(7)],
    answers: [[/bucket IN/, lost, 1]],
    ends: 'ok',
  },
  'until the timeout': {
    steps: [{ text: write(7), meanwhile: wait(10_000) }],
    answers: [[/bucket IN/, rejected('40P01', 1213)]],
    ends: { postgres: 'not-applied' },
  },
  'an open one keeps no lock on a frozen bucket': { ...refusing('frozen'), ends: ok(4) },
  'or ends the pause, if it has one': { ...lateOnMysql('frozen'), ends: ok(3) },
  'the bucket has left': {
    ...lateOnMysql('left'),
    ends: { postgres: 'ok ok 40001', mysql: 'ok ok ER_LOCK_DEADLOCK' },
  },
  'the snapshot lacks the bucket': {
    steps: ['BEGIN', read(7), write(7)],
    answers: [[/bucket IN/, []]],
    ends: { postgres: 'ok ok 40001' },
  },
  'a snapshot of MySQL keeps its buckets in place': {
    shop: moving,
    steps: ['BEGIN', 'SELECT id FROM orders', read(7)],
    answers: [bucketIs(1, 'frozen', 1)],
    ends: { mysql: ok(3) },
  },
  'unless it is read-only': {
    shop: moving,
    steps: ['START TRANSACTION READ ONLY', read(7)],
    ends: { mysql: ok(2) },
  },
  'a snapshot reads a key where it was': {
    steps: ['BEGIN ISOLATION LEVEL REPEATABLE READ', read(7), move, read(7), write(7)],
    ends: { postgres: 'ok ok ok 40001' },
  },
  'but cannot read a key that came after it': {
    steps: ['BEGIN ISOLATION LEVEL REPEATABLE READ', read(8), move, read(7)],
    ends: { postgres: 'ok ok 40001' },
  },
  'without a snapshot, it follows the key': {
    steps: ['BEGIN', read(8), move, read(7)],
    answers: [[/SELECT version/, [{ version: 2 }]]],
    ends: { postgres: ok(3) },
  },
})
