/** What the job store does that depends on InnoDB: locks, snapshots, modes of a session, and the binary log. */

import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { procedureName } from '../../../../src/drivers/mysql-family/schema.ts'
import {
  begin,
  debounced,
  describeLocks,
  end,
  ids,
  type JobsOnServer,
  newJob,
  onBothServers,
  outcomes,
  readsOf,
  renew,
  statusOf,
  takeOf,
  texts,
} from '../jobs.ts'
import { pollCases } from '../poll-cases.ts'

const lockJob = 'select 1 from holdfast_job where scope = ? and id = ? for update'
const lockWaits = (connection) => statusOf(connection, 'global', 'Innodb_row_lock_waits')
const tags = { odd: `it's \\ "🏔" ? % _` }
const large = 'x'.repeat(50_000)

onBothServers('jobs', (server) => {
  describe('a batch', () => {
    lockCases(server)
    limitCases(server)
    setCases(server)
  })
  describe('a transaction', () => transactionCases(server))
  describe('the lease of a large job', () => leaseCases(server))
  describe('saved reads', () => pollCases(server))
})

function setCases({ engine, open, connect }: JobsOnServer): void {
  const append = (id: string, more = {}) => ({
    id,
    lease: 'L',
    receipt: 'r',
    entries: [{ value: `first of ${id} 🏔` }, { key: 'k', value: 'second' }],
    ...more,
  })
  const finish = (id: string, more = {}) => ({ ...end(id), receipt: 'r', ...more })

  test('applies appends and ends together as it would one by one', async () => {
    const [{ add, exchange, store, scope, get }, tx] = [await open(), await connect()]
    const names = ['step', 'done', 'again', 'stale', 'behind', 'held', 'twice', 'next']
    const special = [newJob('child', { hasParent: true }), newJob('large', { input: large })]
    await add([...names.map((id) => newJob(id)), ...special])
    await exchange({ take: takeOf(10) })
    await exchange({ writes: [append('again')] })
    await begin(tx)
    await tx.query(lockJob, [scope, 'held'])
    const waits = await lockWaits(tx)

    const { written } = await exchange({
      writes: [
        append('again'),
        append('step', { seen: 0, attempt: 7 }),
        finish('stale', { lease: 'other' }),
        append('done', finish('done')),
        append('behind', { seen: 1 }),
        append('held'),
        append('twice'),
        finish('child'),
        finish('twice', { receipt: 's', seen: 2 }),
        finish('large'),
        finish('missing'),
      ],
    })
    expect(written.map((result) => Object.values(result).join(' '))).toEqual([
      'repeated running running 2',
      'applied running running 2',
      'refused running running 0',
      'applied ended completed 2',
      'behind running running 0',
      'locked',
      'applied running running 2',
      'applied reporting completed 0',
      'applied ended completed 2',
      'applied ended completed 0',
      'absent',
    ])
    expect(await lockWaits(tx)).toBe(waits)
    await tx.query('commit')
    for (const id of ['again', 'step', 'done', 'twice'])
      expect(await store.journal('a', id, 0, 9)).toMatchObject(append(id).entries)
    for (const id of ['stale', 'behind', 'held', 'next'])
      expect(await get(id)).toMatchObject({ state: 'running', entries: 0, receipt: undefined })
    expect(await get('step')).toMatchObject({ lease: 'L', receipt: 'r', attempt: 7 })
    expect(await get('done')).toMatchObject({ lease: undefined, result: 'done', attempt: 1 })
    const [leases] = await tx.query('select 1 from holdfast_job_lease where job_scope = ?', [scope])
    expect(leases).toEqual([])
  })

  test('repeats or refuses a single append', async () => {
    const { add, exchange, store } = await open()
    await add([newJob('run')])
    await exchange({ take: takeOf(1) })
    const results = []
    for (const more of [{}, {}, { receipt: 's', lease: 'other' }, { receipt: 's', seen: 0 }]) {
      const writes = [append('run', { entries: [{ value: '🏔' }], ...more })]
      results.push(...(await exchange({ writes })).written)
    }
    expect(outcomes(results)).toEqual(['applied', 'repeated', 'refused', 'behind'])
    expect(await store.journal('a', 'run', 0, 9)).toMatchObject([{ value: '🏔' }])
  })

  test("a single write moves a large job's due time, or ends it with its lease's row", async () => {
    const { add, exchange, pool, scope, get } = await open()
    await add([newJob('large', { input: large })])
    await add([newJob('child', { hasParent: true })])
    await exchange({ take: takeOf(1) })
    await pool.query('update holdfast_job set due = 1 where scope = ? and id = ?', [scope, 'large'])
    await exchange({ writes: [append('large', { entries: [{ value: 'v' }] })] })
    const [[row]] = await pool.query(
      "select due from holdfast_job where scope = ? and id = 'large'",
      [scope],
    )
    expect(row.due).toBe((await get('large')).dueAtMs)

    const { written, taken } = await exchange({
      writes: [finish('large', { receipt: 's' })],
      take: takeOf(9),
    })
    expect(written).toEqual([
      { outcome: 'applied', state: 'ended', status: 'completed', entries: 1 },
    ])
    expect(ids(taken)).toEqual(['child'])
    const [leases] = await pool.query('select 1 from holdfast_job_lease where job_scope = ?', [
      scope,
    ])
    expect(leases).toEqual([])
    await exchange({ writes: [finish('child')] })
    expect(await get('child')).toMatchObject({
      state: 'reporting',
      result: 'done',
      lease: undefined,
    })
  })

  test('needs neither a statement for each job nor a scan, whatever the statistics say', async () => {
    const { add, exchange, pool } = await open({ connectionLimit: 1 })
    await pool.query('analyze table holdfast_job, holdfast_job_entry, holdfast_job_lease')
    await add(texts(1_000).map((id) => newJob(`backlog-${id}`, { delayMs: 60_000 })))
    const batch = texts(40)
    async function statementsOf(call: () => Promise<unknown>): Promise<number> {
      const count = async () =>
        (await statusOf(pool, 'session', 'Com_insert%')) +
        (await statusOf(pool, 'session', 'Com_update%'))
      const before = await count()
      expect(await readsOf(pool, call)).toBeLessThan(1_000)
      return (await count()) - before
    }
    const inserts = await statementsOf(() => add(batch.map((id) => newJob(id))))
    // MariaDB's default `innodb_autoinc_lock_mode` rules out a single insert.
    if (engine === 'mysql') expect(inserts).toBe(1)
    await exchange({ take: takeOf(40) })
    const writes = batch.map((id) => append(id, finish(id)))
    expect(await statementsOf(() => exchange({ writes }))).toBeLessThan(5)
  })
}

function lockCases({ open, connect }: JobsOnServer): void {
  test('waits for no locked id, key, job or name, and applies the rest', async () => {
    const [{ add, addIn, exchange, scope }, tx] = [await open(), await connect()]
    await add([newJob('held'), newJob('free'), debounced('first', 'old')])
    await exchange({ take: takeOf(2) })
    await add([newJob('next'), newJob('due', { delayMs: 1 })])
    await begin(tx)
    for (const job of [newJob('new'), debounced('x', 'new'), debounced('y', 'old')])
      await addIn(tx, job)
    for (const id of ['held', 'due']) await tx.query(lockJob, [scope, id])
    await tx.query('select 1 from holdfast_job_name where scope = ? for update', [scope])
    const waits = await lockWaits(tx)

    const jobs = [newJob('new'), debounced('p', 'new'), debounced('q', 'old'), newJob('held')]
    expect(outcomes(await add([...jobs, newJob('other'), debounced('r', 'other')]))).toEqual([
      'locked',
      'locked',
      'locked',
      'locked',
      'added',
      'added',
    ])
    const take = { ...takeOf(1), gate: 0, shares: [{ group: '', count: 1 }], rateMs: 1_000 }
    const result = await exchange({
      writes: [end('held'), end('free'), renew('held')],
      tends: true,
      take,
    })
    expect(outcomes(result.written)).toEqual(['locked', 'applied', 'locked'])
    expect([result.taken, result.hasMoreDue, result.nextInMs > 0]).toEqual([[], undefined, true])
    expect(ids((await exchange({ take: takeOf(9) })).taken)).toEqual(['next', 'other'])
    expect(await lockWaits(tx)).toBe(waits)
    await tx.query('commit')
    expect(ids((await exchange({ take })).taken)).toEqual(['new'])
  })

  test("moves the job's own due time with a write, if a renewal found the row locked", async () => {
    const [{ add, exchange, scope }, tx] = [await open(), await connect()]
    await add([newJob('x')])
    const [{ lease, dueAtMs }] = (await exchange({ take: takeOf(1) })).taken
    await begin(tx)
    await tx.query(lockJob, [scope, 'x'])
    await exchange({ writes: [renew('x', 900_000)] })
    await tx.query('commit')
    await exchange({ writes: [{ id: 'x', lease, progress: '1' }] })
    const [[{ due }]] = await tx.query('select due from holdfast_job where scope = ?', [scope])
    expect(Number(due)).toBeGreaterThan(dueAtMs + 800_000)
  })

  test('with waitsForLocks, gives up after a while or gets the row, and restores the session', async () => {
    const [{ add, addIn, exchange, scope, pool }, tx] = [
      await open({ connectionLimit: 1 }),
      await connect(),
    ]
    const options = { waitsForLocks: true }
    await add([newJob('held'), newJob('free')])
    await exchange({ take: takeOf(2) })
    await begin(tx)
    await addIn(tx, newJob('new'))
    await tx.query(lockJob, [scope, 'held'])
    expect(outcomes(await add([newJob('z'), newJob('new')], options))).toEqual(['added', 'locked'])
    const { written } = await exchange({ writes: [end('held'), end('free')] }, options)
    expect(outcomes(written)).toEqual(['locked', 'applied'])
    const waits = await lockWaits(tx)
    const adding = add([newJob('new')], options)
    await expect.poll(() => lockWaits(tx), { interval: 5 }).toBeGreaterThan(waits)
    await tx.query('commit')
    expect(outcomes(await adding)).toEqual(['exists'])
    expect((await pool.query('select @@innodb_lock_wait_timeout as s'))[0]).toEqual([{ s: 20 }])
  })

  test('maintenance keeps no lock on a job that it leaves', async () => {
    const [{ add, exchange, scope }, tx] = [await open(), await connect()]
    await add([newJob('due', { delayMs: 1 }), newJob('later', { delayMs: 60_000 })])
    await sleep(5)
    await begin(tx, 'read committed')
    await tx.query("set @budget = 9, @cut = false, @seqs = '', @bytes = 1000000")
    const now = 'unix_timestamp(now(3)) * 1000'
    await tx.query(
      `call ${procedureName('holdfast_job_promote')}(?, ${now}, @budget, @cut, @seqs, @bytes)`,
      [scope],
    )
    expect((await tx.query('select @budget as budget'))[0]).toEqual([{ budget: 8 }])
    const writes = [{ id: 'later', from: ['delayed'], move: { to: 'promote' } }]
    expect(outcomes((await exchange({ writes })).written)).toEqual(['applied'])
  })

  // InnoDB can still report a deadlock here, which the driver retries.
  test('fails no call over debounce keys or rates in opposite orders', async () => {
    const { add, exchange, store } = await open()
    const keys = ['k1', 'k2', 'k3', 'k4', 'k5']
    const targets = new Set<string>()
    async function producer(who: number): Promise<void> {
      for (let round = 0; round < 15; round += 1) {
        const jobs = keys.map((key) => debounced(`${who}.${round}.${key}`, key))
        if (who % 2 === 0) jobs.reverse()
        for (const result of await add(jobs, { waitsForLocks: who < 2 }))
          if (result.outcome === 'debounced') targets.add(result.id)
      }
    }
    async function worker(who: number): Promise<void> {
      for (let round = 0, gate = 0; round < 15; round += 1) {
        const shares = keys.map((group) => ({ group, count: 0, rate: `${who}` }))
        const take = { ...takeOf(1), gate, shares: who ? shares : shares.reverse(), rateMs: 1 }
        const survey = { after: '', groupsMax: 1, waitingMax: 1 }
        const result = await exchange({ tends: true, take, survey }, { waitsForLocks: who === 1 })
        gate = result.surveyed.gate
      }
    }
    await Promise.all([...[0, 1, 2, 3].map(producer), ...[0, 1, 2].map(worker)])
    expect([targets.size, (await store.counts('a')).statuses.delayed]).toEqual([5, 5])
  })

  test('applies nothing if the server refuses a value', async () => {
    const { add, exchange, get } = await open()
    const refused = { code: 'invalid-argument' }
    await expect(add([newJob('good'), newJob('\ud800')])).rejects.toMatchObject(refused)
    expect(await get('good')).toBeUndefined()
    await add([newJob('good'), newJob('bad')])
    await exchange({ take: takeOf(2) })
    const writes = [end('good'), { ...end('bad'), entries: [{ value: '', key: '\ud800' }] }]
    await expect(exchange({ writes })).rejects.toMatchObject(refused)
    expect((await get('good')).state).toBe('running')
  })
}

function limitCases({ open }: JobsOnServer): void {
  const forNames = (names: readonly string[], exchange) =>
    names.map((name) => ({ name, exchange: { writes: [], ...exchange } }))

  test('shares one budget of maintenance among its names', async () => {
    const { store } = await open({}, 10) // a busy machine can need over five seconds
    const names = ['a', 'b', 'c']
    await store.declare('c', 'job')
    const jobs = Array.from({ length: 900 }, (_, id) => newJob(`${id}`, { delayMs: 1 }))
    for (const name of names) await store.add(name, jobs)
    await sleep(5)
    const results = await store.batch.exchange(forNames(names, { tends: true }))
    const waiting = await Promise.all(
      names.map(async (name) => (await store.counts(name)).statuses.waiting),
    )
    expect(waiting).toEqual([900, 767, 333])
    expect(results.map(({ hasMoreDue, nextInMs }) => [hasMoreDue, nextInMs])).toEqual([
      [undefined, undefined],
      [true, 0],
      [true, 0],
    ])
  })

  test('shares one budget of bytes among its takes', async () => {
    const { store } = await open()
    await store.declare('idle', 'job')
    const input = 'x'.repeat(2_100_000)
    for (const id of ['1', '2', '3']) await store.add('a', [newJob(id, { input })])
    await store.add('b', [newJob('4')])
    const results = await store.batch.exchange(forNames(['a', 'b', 'idle'], { take: takeOf(9) }))
    expect(results.map(({ taken, isTruncated }) => [ids(taken), isTruncated])).toEqual([
      [['1', '2'], true],
      [[], true],
      [[], undefined],
    ])
  })

  test('reads a few index entries for an idle name, whatever it has stored', async () => {
    const { store, add, pool } = await open({ connectionLimit: 1 })
    await add(Array.from({ length: 500 }, (_, id) => newJob(`${id}`, { delayMs: 600_000 })))
    const poll = () => store.batch.exchange(forNames(['a'], { tends: true, take: takeOf(9) }))
    await poll()
    const reads = () => statusOf(pool, 'session', 'Handler_read%')
    const [first, second] = [await reads(), await reads()]
    await poll()
    expect((await reads()) - second - (second - first)).toBeLessThan(40)
  })

  test('requeues a job with its journal, and leaves a last attempt uncounted', async () => {
    const { store, add, exchange, get } = await open()
    await add([newJob('1', { entry: { value: 'kept' } }), newJob('2')])
    await exchange({ take: takeOf(1) })
    const writes = [{ id: '1', lease: 'L', move: { to: 'release', inMs: 0, requeue: true } }]
    await exchange({ writes })
    await add([newJob('3')])
    const { taken } = await exchange({ take: takeOf(3, { countedAttemptsMax: 1 }) })
    expect(taken.map(({ id, attempt }) => `${id}:${attempt}`)).toEqual(['2:1', '1:2', '3:1'])
    expect([(await get('1')).attempt, await store.journal('a', '1', 0, 9)]).toEqual([
      1,
      [{ value: 'kept' }],
    ])
  })
}

function transactionCases({ engine, open, connect }: JobsOnServer): void {
  for (const level of ['repeatable read', 'read committed']) {
    test(`at ${level} does not lock the job whose id it repeats`, async () => {
      const [{ add, addIn, exchange }, tx] = [await open(), await connect()]
      await add([newJob('x')])
      await exchange({ take: takeOf(1) })
      await begin(tx, level)
      expect(await addIn(tx, newJob('x', { input: 'other' }))).toEqual({
        outcome: 'exists',
        input: 'of x',
        meta: '{}',
      })
      const { written } = await exchange({ writes: [renew('x'), end('x')] })
      expect(outcomes(written)).toEqual(['applied', 'applied'])
    })

    test(`at ${level} blocks no other id or key by debouncing`, async () => {
      const [{ add, addIn, exchange }, tx, reader] = [
        await open(),
        await connect(),
        await connect(),
      ]
      await begin(reader) // keeps InnoDB from purging
      await add([debounced('1', 'b'), debounced('2', 'd'), debounced('3', 'f')])
      const promote = (id: string) => ({ id, from: ['delayed'], move: { to: 'promote' } })
      await exchange({ writes: [promote('1'), promote('3')], take: takeOf(2) })
      await begin(tx, level)
      const repeats = [debounced('4', 'b'), debounced('5', 'd'), debounced('6', 'h')]
      const results = await Promise.all(repeats.map((job) => addIn(tx, job)))
      expect(results).toEqual([
        { outcome: 'added' },
        { outcome: 'debounced', id: '2' },
        { outcome: 'added' },
      ])
      const others = [
        ...['0', '45', 'z'].map((id) => newJob(id)),
        ...['a', 'c', 'e', 'f', 'g', 'i'].map((key) => debounced(`of ${key}`, key)),
      ]
      expect(outcomes(await add(others))).toEqual(others.map(() => 'added'))
      expect(outcomes((await exchange({ writes: [end('1')] })).written)).toEqual(['applied'])
      await tx.query('commit')
      expect(await add([debounced('7', 'b')])).toEqual([{ outcome: 'debounced', id: '4' }])
    })
  }

  test('adds a job again that only its snapshot still has, and finds its own', async () => {
    const [{ add, addIn, exchange, get }, tx] = [await open(), await connect()]
    await add([newJob('x')])
    await exchange({ take: takeOf(1) })
    await begin(tx)
    await exchange({ writes: [end('x', 0)], tends: true })
    expect(await addIn(tx, newJob('x', { input: 'new' }))).toEqual({ outcome: 'added' })
    expect(await addIn(tx, newJob('x'))).toMatchObject({ outcome: 'exists', input: 'new' })
    await tx.query('commit')
    expect(await get('x')).toMatchObject({ state: 'waiting', input: 'new' })
  })

  test('blocks no journal by replacing a job whose retention is over', async () => {
    const [{ store, add, addIn, exchange }, tx] = [await open(), await connect()]
    const entry = { value: 'entry' }
    await add([newJob('x', { entry })])
    await exchange({ take: takeOf(1) })
    await exchange({ writes: [end('x', 0)] })
    await begin(tx)
    expect(await addIn(tx, newJob('x'))).toEqual({ outcome: 'added' })
    const added = await add([newJob('y', { entry })])
    expect(outcomes(added), await describeLocks(tx)).toEqual(['added'])
    await tx.query('commit')
    expect(await store.journal('a', 'x', 0, 9)).toEqual([])
  })

  test('stores nothing after a rollback that did not wait for it', async () => {
    const [{ add, addIn, exchange, get }, tx] = [await open(), await connect()]
    await add([newJob('x')])
    await exchange({ take: takeOf(1) })
    await begin(tx)
    await exchange({ writes: [end('x', 0)], tends: true })
    await Promise.allSettled([addIn(tx, newJob('x')), addIn(tx, newJob('y')), tx.query('rollback')])
    expect([await get('x'), await get('y')]).toEqual([undefined, undefined])
  })

  test('lets heartbeats pass although it has locked a job newer than its snapshot', async () => {
    const [{ add, addIn, exchange, get }, tx] = [await open(), await connect()]
    await begin(tx)
    await add([newJob('x')])
    const [taken] = (await exchange({ take: takeOf(1) })).taken
    expect(await addIn(tx, newJob('x'))).toMatchObject({ outcome: 'exists' })
    expect(outcomes((await exchange({ writes: [renew('x', 900_000)] })).written)).toEqual([
      'applied',
    ])
    expect((await get('x')).dueAtMs).toBeGreaterThan(taken.dueAtMs + 800_000)
  })

  test.each(['all', 'later'])(
    'works although %s tables are newer than its snapshot',
    async (which) => {
      const [root, database] = [await connect(), `new_${which}`]
      await root.query(`create database ${database}`)
      const tx = await connect({ database })
      if (which === 'later') {
        await open({ database })
        for (const table of ['debounce', 'lease', 'canary', 'tag', 'unique'])
          await tx.query(`drop table holdfast_job_${table}`)
        await tx.query('alter table holdfast_job drop tags, drop output_id, drop unique_key')
        await tx.query("delete from holdfast_migration where schema_name = 'jobs'")
      }
      await begin(tx)
      const { add, addIn, store } = await open({ database })
      await add([newJob('other', { input: 'theirs' })])
      const results = []
      for (const job of [newJob('x'), newJob('x'), newJob('other'), debounced('1', 'k')])
        results.push(await addIn(tx, { ...job, tags }))
      expect(outcomes(results)).toEqual(['added', 'exists', 'exists', 'added'])
      expect(results[2].input).toBe('theirs')
      // A table that cannot be read cannot be updated either. On MySQL, a new column makes a table new.
      const repeat = await addIn(tx, { ...debounced('2', 'k'), tags })
      expect(repeat.outcome).toBe(which === 'later' && engine === 'mariadb' ? 'debounced' : 'added')
      await tx.query('commit')
      expect(await add([debounced('3', 'k')])).toEqual([{ outcome: 'debounced', id: '1' }])
      expect((await store.counts('a')).statuses.waiting).toBe(2)
    },
  )

  const modes = ['ANSI,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE,ONLY_FULL_GROUP_BY', '']
  if (engine === 'mariadb') modes.push('EMPTY_STRING_IS_NULL', 'ORACLE,SIMULTANEOUS_ASSIGNMENT')
  test.each(modes)('and all reads work with sql_mode "%s"', async (mode) => {
    const root = await connect()
    await root.query('set global sql_mode = ?', [mode])
    onTestFinished(async () => void (await root.query('set global sql_mode = default')))
    const [{ store, addIn, exchange }, tx] = [await open(), await connect()]
    const odd = `it's \\ "🏔" ? `
    await begin(tx)
    await addIn(tx, newJob(odd, { input: '', tags }))
    await addIn(tx, debounced(`${odd}2`, odd))
    expect(await addIn(tx, newJob(odd))).toEqual({ outcome: 'exists', input: '', meta: '{}' })
    expect(await addIn(tx, debounced('3', odd))).toEqual({ outcome: 'debounced', id: `${odd}2` })
    await tx.query('commit')
    const [job] = (await exchange({ tends: true, take: takeOf(9) })).taken
    expect(job).toMatchObject({ id: odd, input: '', group: '', tags })
    const page = { status: 'running', group: '', isNewestFirst: false, limit: 9 }
    const { jobs } = await store.list('a', { ...page, fromMs: job.changedAtMs, toMs: 9e15 })
    expect(await store.list('a', { ...page, tags, fromMs: 0, toMs: 9e15 })).toEqual({ jobs })
    expect([jobs, (await store.counts('a')).leased]).toEqual([
      [{ ...job, readyAtMs: undefined }],
      1,
    ])
  })
}

function leaseCases({ open, connect }: JobsOnServer): void {
  test('is renewed without logging the input, and probed without logging anything', async () => {
    const [{ add, exchange, get }, root] = [await open(), await connect()]
    const logged = async () =>
      (await root.query('show binary logs'))[0].reduce((sum, file) => sum + file.File_size, 0)
    await add([newJob('x', { input: large })])
    const [taken] = (await exchange({ take: takeOf(1) })).taken
    expect(taken.dueAtMs).toBe(taken.startedAtMs + 60_000)
    const before = await logged()
    const probe = { ...renew('x'), move: { to: 'renew', inMs: 90_000, isProbe: true } }
    const { written } = await exchange({ writes: [probe, { ...probe, lease: 'M' }] })
    expect([outcomes(written), await logged()]).toEqual([['applied', 'refused'], before])
    for (let round = 0; round < 10; round += 1) await exchange({ writes: [renew('x', 90_000)] })
    expect((await logged()) - before).toBeLessThan(large.length / 4)
    expect((await get('x')).dueAtMs).toBeGreaterThanOrEqual(taken.dueAtMs + 30_000)
  })

  test("expires on time, although the job's own due time is later", async () => {
    const { store, add, exchange, get, pool, scope } = await open()
    await add(['renewed', 'crashed', 'done'].map((id) => newJob(id, { input: large })))
    await exchange({ take: takeOf(3, { ttlMs: 30 }) })
    await exchange({ writes: [renew('renewed', 7_200_000), end('done')] })
    await sleep(50)
    expect(await store.counts('a')).toMatchObject({ ready: 1, leased: 1, statuses: { running: 2 } })
    const { taken, nextInMs } = await exchange({ tends: true, take: takeOf(3, { lease: 'M' }) })
    expect([ids(taken), nextInMs > 30_000]).toEqual([['crashed'], true])
    const [[row]] = await pool.query(
      "select due from holdfast_job where scope = ? and id = 'renewed'",
      [scope],
    )
    expect(row.due).toBeGreaterThan((await get('renewed')).dueAtMs)
  })
}
