/** While a transaction stays open on Postgres, work reads about as many buffers as before, and scans that start late miss nothing. */
import { setTimeout as passMs } from 'node:timers/promises'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { queue } from '../../../src/api/messaging.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { toJobScope } from '../../../src/drivers/postgres/jobs/sql.ts'
import { holdfast } from '../../../src/index.ts'
import { installed } from './store-sql.ts'

const operations = 12_000
const eventually = (read) => expect.poll(read, { timeout: 60_000, interval: 20 })
let server: Awaited<ReturnType<typeof postgresServer>>

async function session(first = 'select') {
  const client = new pg.Client(server.url)
  await client.connect()
  onTestFinished(() => client.end())
  await client.query(first)
  return client
}
const openSnapshot = () => session('begin isolation level repeatable read; select')

function newNode() {
  const node = holdfast({ namespace: 'shop', otherwise: postgres(server.url), observe: [] })
  onTestFinished(() => node.stop())
  return node
}

async function statistics() {
  const sql = await session('create extension if not exists pg_stat_statements')
  async function sum(column, pattern, operation) {
    await sql.query('select pg_stat_statements_reset()')
    for (let count = 0; count < 20; count++) await operation()
    const text = `select coalesce(sum(${column}), 0)::int as sum from pg_stat_statements where query ~ $1`
    return (await sql.query(text, [pattern])).rows[0].sum
  }
  return {
    sql,
    buffers: (operation) => sum('shared_blks_hit + shared_blks_read', 'holdfast_[jql]', operation),
    /** Repeats an operation until the scan position has passed everything that was written before. */
    async advance(operation) {
      for (let checks = 0; checks < 3; await passMs(100))
        checks += Number((await sum('calls', 'from pg_locks', operation)) > 0)
    },
  }
}

async function jobsNamed(name) {
  const store = await newNode().port('jobs')
  await store.declare(name, 'job')
  const plain = { input: '', meta: '', group: '', priority: 0, delayMs: 0, hasParent: false }
  const write = (...writes) => store.exchange(name, { writes })
  const add = (...jobs) =>
    store.add(
      name,
      jobs.map((job) => ({ ...plain, ...job })),
    )
  async function take(limit = 16, after = '') {
    const take = { lease: 'l', ttlMs: 600_000, pins: false, limit, after }
    return (await store.exchange(name, { writes: [], tends: true, take })).taken.map(({ id }) => id)
  }
  let ids = 0
  async function run(count = 1) {
    await add(...Array.from({ length: count }, () => ({ id: `${ids++}`, priority: ids % 3 })))
    const move = { to: 'end', inMs: 0, status: 'completed', result: '' }
    const taken = await take(count)
    expect(taken).toHaveLength(count)
    await write(...taken.map((id) => ({ id, lease: 'l', move })))
  }
  const addIn = (client, id) =>
    client.query('select holdfast_job_insert($1)', [
      JSON.stringify([
        { ...plain, scope: toJobScope('shop', name), id, grp: '', delay: 0, child: false },
      ]),
    ])
  return { store, add, take, write, run, addIn }
}

async function consumedQueue(name) {
  const node = newNode()
  const messages = queue(node, name)
  const handled: unknown[] = []
  let onMark = () => {}
  messages.consume((one) => void (one === 'mark' ? onMark() : handled.push(one)), {
    concurrency: 16,
  })
  await node.start()
  async function run() {
    const marked = new Promise<void>((resolve) => {
      onMark = resolve
    })
    await Promise.all([messages.send('mark'), marked])
    return handled.splice(0)
  }
  return { run, id: `(select id from holdfast_queue where name like '%:${name}')` }
}

const insertMessages = (queueId, body, state = 'r', count = 1) => `
  insert into holdfast_queue_message (queue, state, since, id, body, published_ms)
  select ${queueId}, '${state}', clock_timestamp(), '${body}', '"${body}"', 0 from generate_series(1, ${count})`

const rewriteOften = (table, column) => `do $$
  declare place tid := (select ctid from ${table});
  begin
    for n in 1..${2 * operations} loop
      update ${table} set ${column} = ${column} where ctid = place returning ctid into place;
    end loop;
  end $$`

engineSuiteWith(describe, { controlled: true })('postgres', 'an open transaction', () => {
  beforeAll(async () => {
    const settings = {
      shared_preload_libraries: 'pg_stat_statements',
      autovacuum: 'off',
      fsync: 'off',
    }
    server = await postgresServer({ settings })
  })
  afterAll(() => server.stop())

  test('a job reads few buffers after 12,000 others, also if the transaction has begun a job', async () => {
    const [jobs, { buffers }] = [await jobsNamed('cost'), await statistics()]
    await jobs.run(500)
    const before = await buffers(jobs.run)
    const open = await openSnapshot()
    await jobs.addIn(open, 'late')
    for (let done = 0; done < operations; done += 500) await jobs.run(500)
    await eventually(() => buffers(jobs.run)).toBeLessThan(3 * before)
    await open.query('commit')
    expect(await jobs.take()).toEqual(['late'])
  }, 180_000)

  test('the next take finds every job that became ready behind the position, in order', async () => {
    const [jobs, other] = [await jobsNamed('behind'), await jobsNamed('behind')]
    const { advance } = await statistics()
    await openSnapshot()
    await advance(jobs.run)
    await other.add({ id: 'released' }, { id: 'expired' }, { id: 'due', delayMs: 600_000 })
    await other.take()
    const open = await session('begin; savepoint nested')
    await other.addIn(open, 'late')
    await other.add({ id: 'locked' })
    await other.write({ id: 'due', move: { to: 'reschedule', inMs: 1 } })
    const locker = await session(
      "begin; select from holdfast_job where id in ('locked', 'due') for update",
    )
    await advance(jobs.run)
    await other.write(
      { id: 'released', lease: 'l', move: { to: 'release', inMs: 0 } },
      { id: 'expired', lease: 'l', move: { to: 'renew', inMs: 0 } },
    )
    await other.add({ id: 'new' }, { id: 'first', priority: 7 })
    await Promise.all([open.query('commit'), locker.query('commit')])
    expect(await jobs.take()).toEqual([
      'first',
      'released',
      'expired',
      'due',
      'late',
      'locked',
      'new',
    ])

    await other.add(...['a1', 'a2', 'b1', 'b2', 'c1'].map((id) => ({ id, group: id[0] })))
    const countsRequest = { after: 'a', groupsMax: 2, waitingMax: 5 }
    const poll = () => jobs.store.exchange('behind', { writes: [], survey: countsRequest })
    await advance(poll)
    expect((await poll()).surveyed).toMatchObject({
      running: 7,
      groups: [
        { group: 'b', waiting: 2 },
        { group: 'c', waiting: 1 },
      ],
    })
    await other.write({ id: 'b2', move: { to: 'reschedule', priority: 1 } })
    expect(await jobs.take(6, 'a')).toEqual(['b2', 'c1', 'a1', 'b1', 'a2'])

    const groups = Array.from({ length: 150 }, (_, n) => `g${100 + n}`)
    await other.add(...groups.map((id) => ({ id, group: id })))
    expect(await jobs.take(200)).toEqual(groups)
  }, 180_000)

  test('a message reads few buffers after 12,000 others', async () => {
    const [{ run, id }, { sql, buffers }] = [await consumedQueue('cost'), await statistics()]
    const before = await buffers(run)
    await openSnapshot()
    await sql.query(`${insertMessages(id, 'old', 'r', operations)};
      update holdfast_queue_message set state = 'f', consumer = (select id from holdfast_queue_consumer) where id = 'old';
      delete from holdfast_queue_message where id = 'old'`)
    await sql.query(
      `lock holdfast_queue_consumer; ${rewriteOften('holdfast_queue_consumer', 'is_idle')}`,
    )
    await eventually(() => buffers(run)).toBeLessThan(3 * before)
  }, 180_000)

  test('messages that became ready behind the position come before a newer one', async () => {
    const [{ run, id }, { sql, advance }] = [await consumedQueue('behind'), await statistics()]
    await openSnapshot()
    await advance(run)
    await sql.query(`${insertMessages(id, 'returned', 'f')}; ${insertMessages(id, 'redriven', 'd')};
      update holdfast_queue_message set consumer = -1 where id = 'returned'`)
    const open = await session(
      `begin; ${insertMessages(id, 'late')}; ${insertMessages(id, 'due', 'l')}`,
    )
    const pause = await session('begin; lock holdfast_queue_consumer')
    await sql.query(insertMessages(id, 'locked'))
    const locker = await session(
      "begin; select from holdfast_queue_message where id = 'locked' for update",
    )
    await pause.query('commit')
    await advance(async () => expect(await run()).toEqual([]))
    await sql.query(
      installed(
        `select holdfast_queue_leave(-1), holdfast_queue_redrive(${id}, '{redriven}', 0, null)`,
      ),
    )
    await open.query('commit')
    await locker.query('commit')
    expect(await run()).toEqual(['returned', 'redriven', 'late', 'due', 'locked'])
  }, 180_000)

  test('a lock reads few buffers after 12,000 cycles, and still excludes', async () => {
    const [leases, { sql, buffers }] = [await newNode().port('leases'), await statistics()]
    let lastToken = 0n
    const acquire = (by, name = 'busy') =>
      leases.acquire({ name, ttlMs: 600_000, attemptId: `${by}${lastToken}` })
    async function cycle(name) {
      const { lease } = await acquire('first', name)
      expect(lease.token).toBeGreaterThan(lastToken)
      lastToken = lease.token
      expect((await acquire('second', name)).lease).toBeUndefined()
      expect(await leases.release(await leases.renew(lease, 600_000))).toEqual({ held: true })
      expect(await leases.release(lease)).toEqual({ held: false })
    }
    const before = await buffers(cycle)
    await openSnapshot()
    await sql.query(rewriteOften('holdfast_lease', 'token'))
    await eventually(() => buffers(cycle)).toBeLessThan(2 * before)
    await cycle('new')
  }, 180_000)
})
