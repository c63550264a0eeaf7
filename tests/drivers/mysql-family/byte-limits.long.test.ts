/** Large values on a server that limits the size of a transaction, and what steps write to its binary log. */

import { createConnection } from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { job, workflow } from '../../../src/api/jobs.ts'
import { queue } from '../../../src/api/messaging.ts'
import { engineSuiteWith, mariadbServer, mysqlServer } from '../../../src/api/testing/engines.ts'
import { procedureName } from '../../../src/drivers/mysql-family/schema.ts'
import { holdfast } from '../../../src/index.ts'
import { end, newJob, takeOf, texts } from './jobs.ts'

const large = 'x'.repeat(50_000)
/** Thirty large values do not fit, even if each is logged once. */
const settings = { 'log-bin': 'bin', 'binlog-format': 'ROW', 'max-binlog-cache-size': '1048576' }
const many = texts(30)
const eventually = (check) => vi.waitFor(check, { timeout: 50_000, interval: 50 })

async function setUp(engine: string) {
  const server = await (engine === 'mysql' ? mysqlServer : mariadbServer)({ settings })
  const root = await createConnection(server.url)
  const query = async (text: string, ...values) => (await root.query(text, values))[0]
  await query("create user app@'127.0.0.1'")
  await query("grant all on test.* to app@'127.0.0.1'")
  const node = holdfast({ namespace: 'n', otherwise: mysql(server.url.replace('root', 'app')) })
  await node.start()
  const count = async (rows: string) => (await query(`select count(*) as n from ${rows}`))[0].n
  return { server, root, node, query, count, store: await node.port('jobs') }
}
type App = Awaited<ReturnType<typeof setUp>>

for (const engine of ['mariadb', 'mysql'] as const) {
  engineSuiteWith(describe, { controlled: true })(engine, `large values on ${engine}`, () => {
    const app = {} as App
    beforeAll(async () => void Object.assign(app, await setUp(engine)))
    afterAll(async () => {
      await Promise.all([app.node.stop(), app.root.end()])
      await app.server.stop()
    })
    jobCases(app)
    otherCases(app)
    paddingCases(app)
  })
}

/** Lets all callers go on together when the last one has arrived. */
function barrier(callers: number): () => Promise<void> {
  const waiting = []
  return () =>
    new Promise((resolve) => {
      if (waiting.push(resolve) >= callers) for (const release of waiting) release()
    })
}

function jobCases(app: App): void {
  test('jobs are added, promoted, taken, ended and trimmed', async () => {
    const mail = job(app.node, 'mail')
    await Promise.all(many.map(() => mail.begin(large, { delayMs: 1 })))
    mail.consume(barrier(30), { concurrency: 30 })
    await eventually(async () => expect((await mail.stats()).completed).toBe(30))
    while (await app.store.admin.trim('mail', 'completed', 1));
    await eventually(async () => expect(await app.count('holdfast_job')).toBe(1))
  })

  test('expired leases are reclaimed, and a long journal and output are deleted', async () => {
    const { store, count } = app
    const maintain = async () => {
      while ((await store.exchange('a', { writes: [], tends: true })).nextInMs !== undefined);
    }
    await store.declare('a', 'job')
    for (const id of many) {
      await store.add('a', [newJob(id, { input: large })])
      await store.exchange('a', { writes: [], take: takeOf(1, { ttlMs: 1 }) })
      const write = { id: '0', lease: 'L', entries: [{ value: large }], output: [large] }
      await store.exchange('a', { writes: [write] })
    }
    await store.exchange('a', { writes: [end('0', 0)] })
    await maintain()
    expect((await store.counts('a')).statuses).toMatchObject({ waiting: 29 })
    expect(await count('holdfast_job_entry')).toBe(0)
    expect(await count('holdfast_job_output_value')).toBe(0)
  })
}

function otherCases(app: App): void {
  /** Changes each message in a transaction of its own. */
  async function setAll(changes: string): Promise<void> {
    for (const { row_id } of await app.query('select row_id from holdfast_queue_message'))
      await app.query(`update holdfast_queue_message set ${changes} where row_id = ?`, row_id)
  }

  test.each(['delayed', 'abandoned'])(
    '%s messages are delivered and acknowledged',
    async (name) => {
      const orders = queue(app.node, name)
      for (const _ of many) await orders.send(large, { delayMs: 1 })
      if (name === 'abandoned') {
        await app.query(
          'insert into holdfast_queue_consumer select 7, max(id), 1 from holdfast_queue',
        )
        await setAll("state = 'f', consumer = 7")
      }
      orders.consume(barrier(30), { concurrency: 30 })
      await eventually(async () => expect(await app.count('holdfast_queue_message')).toBe(0))
      await eventually(async () =>
        expect(await app.count('holdfast_queue_consumer where id = 7')).toBe(0),
      )
    },
  )

  test('dead letters are redriven and discarded', async () => {
    const [orders, store] = [queue(app.node, 'dead'), await app.node.port('queues')]
    for (const id of many) await orders.send(large, { id })
    await setAll("state = 'd', position = row_id")
    expect(await orders.redrive('all')).toBe(30)
    await setAll("state = 'd', position = row_id")
    expect(await store.admin.discard('dead', many)).toBe(30)
  })

  test.each([
    [
      'holdfast_record',
      "(space, name, version, value, expires) values ('', ?, 1, ?, 1)",
      `${procedureName('holdfast_record_sweep')}(500000)`,
    ],
    [
      'holdfast_log_entry',
      "(log, part, seq, appended, id, body) values (1, 0, ?, 1, '', ?)",
      `${procedureName('holdfast_log_sweep')}(1, 500000)`,
    ],
  ])('expired rows of %s are deleted', async (table, row, sweep) => {
    await app.query(`call ${procedureName('holdfast_log_declare')}('old', 1, null, null)`)
    await app.query('update holdfast_log_partition set newest = 30')
    for (const id of many) await app.query(`insert into ${table} ${row}`, id, large)
    const before = await app.count(table)
    while ((await app.query(`call ${sweep}`))[0][0].more === 1);
    expect(await app.count(table)).toBe(before - 30)
  })
}

function paddingCases(app: App): void {
  test('the steps of a run do not log its input', async () => {
    const logged = async () =>
      (await app.query('show binary logs')).reduce((sum, file) => sum + file.File_size, 0)
    const steps = workflow(app.node, 'steps', {}, async (_, flow) => {
      for (const name of texts(60)) await flow.step(name, () => 1)
      return 'done'
    })
    const before = await logged()
    await steps.begin(large, { id: 'run' })
    expect(await steps.wait('run')).toMatchObject({ result: 'done' })
    expect((await logged()) - before).toBeLessThan(20 * large.length)
    expect(JSON.stringify(await app.store.journal('steps', 'run', 0, 999))).not.toContain('resumed')
  })

  /** A job with the entries `a` and `b`, and padding. */
  async function padded(name: string) {
    const { store } = app
    const write = async (fields) =>
      (await store.exchange(name, { writes: [{ id: 'x', ...fields }] })).written[0]
    const step = (value) =>
      write({ lease: 'L', receipt: value, entries: [{ value }], padding: '.' })
    await store.declare(name, 'workflow')
    await store.add(name, [newJob('x', { input: 'x'.repeat(8_000) })])
    await store.exchange(name, { writes: [], take: takeOf(1, { ttlMs: 0 }) })
    for (const value of 'ab') await step(value)
    /** The journal as it is read, and as it is stored. */
    async function views(): Promise<string[]> {
      const [journal, [stored]] = [
        await store.journal(name, 'x', 0, 99),
        await store.get(name, ['x']),
      ]
      const rows = await app.query(
        'select value, entries, position from holdfast_job join holdfast_job_entry on job = seq where scope = ? order by position',
        `1:n:${name}`,
      )
      expect([stored.entries, rows[0].entries, rows.at(-1).position]).toEqual([
        journal.length,
        rows.length,
        rows.length,
      ])
      return [journal, rows].map((list) => list.map(({ value }) => value).join(''))
    }
    return { write, step, views }
  }

  test('padding is hidden, keeps receipts, and is removed by a signal or a crash', async () => {
    const { write, step, views } = await padded('hidden')
    expect(await views()).toEqual(['ab', 'ab....'])
    expect(await step('b')).toMatchObject({ outcome: 'repeated', entries: 2 })
    expect(await write({ seen: 2, entries: [{ value: 'S' }] })).toMatchObject({ entries: 3 })
    expect(await step('b')).toMatchObject({ outcome: 'repeated', entries: 3 })
    expect(await views()).toEqual(['abS', 'abS'])
    for (const value of 'cdefghij') await step(value)
    await app.store.exchange('hidden', { writes: [], tends: true })
    expect(await views()).toEqual(['abScdefghij', 'abScdefghij'])
  })

  test('padding that a stored entry follows stays, and is not added again', async () => {
    const { step, views } = await padded('signalled')
    const ofJob = "where scope = '1:n:signalled'"
    // Stores of 0.4 can have an entry that was appended without regard to the padding.
    await app.query(`update holdfast_job set entries = entries + 1 ${ofJob}`)
    await app.query(
      `insert into holdfast_job_entry (job, position, value) select seq, entries, 'S' from holdfast_job ${ofJob}`,
    )
    expect(await step('b')).toMatchObject({ outcome: 'repeated', entries: 7 })
    await step('c')
    expect(await step('c')).toMatchObject({ outcome: 'repeated', entries: 8 })
    expect(await views()).toEqual(['ab....Sc', 'ab....Sc'])
  })
}
