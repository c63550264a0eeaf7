/** A service with work in flight, on a database that has every table and trigger of Holdfast. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { gaplessSequence, lock } from '../../src/api/coordination.ts'
import {
  aggregate,
  byHash,
  cache,
  projection,
  searchIndex,
  shards,
  tableChanges,
} from '../../src/api/data.ts'
import { mysql } from '../../src/api/drivers/mysql.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../src/api/jobs.ts'
import { outbox, queue, topic } from '../../src/api/messaging.ts'
import { migrate } from '../../src/api/migrations.ts'
import { holdfast, refuse } from '../../src/index.ts'
import { query } from '../contract/harness/servers.ts'

export const eventually = (read: () => unknown) =>
  expect.poll(read, { timeout: 90_000, interval: 50 })

export function connect(url: string) {
  const isPostgres = url.startsWith('postgres')
  const pool = isPostgres
    ? new pg.Pool({ connectionString: url }).on('error', () => {})
    : createPool({ uri: url })
  const run = (text: string, client = pool) =>
    client.query(text).then((result) => (isPostgres ? result.rows : result[0]))
  return { run, driver: (isPostgres ? postgres : mysql)(pool), end: () => pool.end() }
}

/** What a deploy creates before the first process starts. A restore loads `articles` before Holdfast's tables. */
export async function createTables(url: string): Promise<void> {
  for (const table of [
    'articles (id INT PRIMARY KEY, cents INT NOT NULL)',
    'orders (user_id INT, id INT, note VARCHAR(20), PRIMARY KEY (user_id, id))',
    'regions (id INT PRIMARY KEY, note VARCHAR(20))',
  ])
    await query(url, `CREATE TABLE ${table}`)
  const { driver, end } = connect(url)
  await migrate(driver).finally(end)
}

export const articleIds = [1, 2, 3, 4, 5, 6]

/** The cache and the index are in a file, so an operation on the database cannot empty or restore them. */
export function createShop() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-shop-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const done: string[] = []
  const tokens: bigint[] = []
  const invoices: number[] = []
  const rounds: number[] = []

  /** Until `work()`, all work waits. A workflow waits after its first step. */
  async function start(url: string) {
    const { run, driver, end } = connect(url)
    const file = sqlite(join(folder, 'copies.db'))
    const events: string[] = []
    const node = holdfast({
      namespace: 'shop',
      singleton: false,
      otherwise: driver,
      cache: file,
      search: file,
      observe: [
        { event: (name, fields) => void events.push(`${name} ${fields?.migration ?? ''}`) },
      ],
    })
    let stopped: Promise<unknown> | undefined
    const stop = () => (stopped ??= node.stop().then(end))
    onTestFinished(async () => void (await stop()))
    const record = (kind: string) => (round: unknown) => void done.push(`${kind} ${round}`)

    const changes = tableChanges(node, 'articles', { table: 'articles', key: 'id', everyMs: 20 })
    async function loadArticles(ids: readonly unknown[]) {
      const rows = await run(`SELECT id, cents FROM articles WHERE id IN (${ids})`)
      return new Map(rows.map(({ id, cents }) => [String(id), { cents }]))
    }
    const prices = cache(node, 'prices', {
      freshMs: 3_600_000,
      absentMs: 3_600_000,
      follows: [changes],
      load: async (id) => (await loadArticles([id])).get(String(id))?.cents ?? null,
    })
    const catalogue = searchIndex(node, 'catalogue', {
      fields: { cents: 'number' },
      source: { changes, load: loadArticles },
    })

    const receipts = job(node, 'receipt', {})
    const checkouts = workflow(node, 'checkout', {}, async (round, flow) => {
      await flow.step('reserve', () => record('reserve')(round))
      await flow.waitForSignal('paid')
      await flow.step('ship', () => record('ship')(round))
    })
    const [parcels, mails] = [queue(node, 'parcels'), queue(node, 'mails')]
    const complaints = queue(node, 'complaints')
    complaints.consume(() => refuse('not today'))
    const sales = topic(node, 'sales', { partitions: 1 })
    const report = sales.group('report', { start: 'oldest' })
    const mail = outbox(node, 'mail')
    const numbers = gaplessSequence(node, 'invoice')
    const accounts = aggregate(node, 'account', { initial: 0, apply: (sum) => sum + 1 })
    const bookings = projection(node, 'bookings', {
      from: accounts,
      into: driver,
      tables: { bookings: (name) => `CREATE TABLE ${name} (id INT PRIMARY KEY)` },
      apply: (tx, { round }, _, { bookings: table }) =>
        run(`INSERT INTO ${table} VALUES (${round})`, tx),
    })
    const orders = shards(node, 'orders', {
      databases: { main: driver },
      placement: byHash({ buckets: 4 }),
      tables: { orders: 'user_id' },
      broadcast: ['regions'],
    })
    await node.start()

    function work(): void {
      receipts.consume(record('receipt'))
      parcels.consume(record('parcel'))
      mails.consume(record('mail'))
      report.consume(record('sale'))
    }

    /** Begins one piece of work of each kind. If the relay stops before the commit, the mail stays in the outbox. */
    async function sell({ stopsRelay = false } = {}): Promise<void> {
      const round = rounds.length + 1
      rounds.push(round)
      await receipts.begin(round, { tags: { round: String(round) } })
      await checkouts.begin(round, { id: `checkout-${round}` })
      await parcels.send(round, { key: 'ann' })
      await sales.send(round)
      await complaints.send(round)
      await driver.transaction(async (tx) => {
        await mail.send(tx, mails, round, { key: 'ann' })
        invoices.push(Number(await numbers.next(tx)))
        if (stopsRelay) await mail.stop()
      })
      await bookings.wait((await accounts.run('ann', () => [{ round }])).position)
      await orders.broadcast(async (tx) => {
        await run(`INSERT INTO regions (id) VALUES (${round})`, tx)
      })
      await orders.shard(7).transaction(async (tx) => {
        await run(`INSERT INTO orders (user_id, id) VALUES (7, ${round})`, tx)
      })
      await lock(node, 'till').run('one', ({ token }) => void tokens.push(BigInt(token)))
      await eventually(() => done).toContain(`reserve ${round}`)
      await eventually(async () => (await complaints.stats()).dead).toBe(round)
    }

    async function expectCopiesToEqualTable(): Promise<void> {
      const rows = await run('SELECT id, cents FROM articles ORDER BY id')
      const centsOf = (id: number) => rows.find((row) => row.id === id)?.cents ?? null
      await eventually(() => prices.getAll(articleIds)).toEqual(articleIds.map(centsOf))
      await eventually(async () => {
        const { hits } = await catalogue.find('')
        return hits.map(({ id, document }) => `${id} ${document.cents}`).sort()
      }).toEqual(rows.map(({ id, cents }) => `${id} ${cents}`))
    }

    async function expectWorkDoneOnce(): Promise<void> {
      for (const round of rounds.filter((one) => !done.includes(`ship ${one}`)))
        await checkouts.signal(`checkout-${round}`, 'paid')
      const kinds = ['receipt', 'reserve', 'ship', 'parcel', 'mail', 'sale']
      const all = kinds.flatMap((kind) => rounds.map((round) => `${kind} ${round}`))
      await eventually(() => done.toSorted()).toEqual(all.toSorted())
      for (const kind of ['parcel', 'mail', 'sale'])
        expect(done.filter((one) => one.startsWith(kind))).toEqual(
          rounds.map((round) => `${kind} ${round}`),
        )
      for (const table of ['bookings', 'regions', 'orders'])
        expect(await run(`SELECT id FROM ${table} WHERE id > 0 ORDER BY id`)).toEqual(
          rounds.map((id) => ({ id })),
        )
      const dead: unknown[] = []
      for await (const { payload } of complaints.deadLetters()) dead.push(payload)
      expect(dead).toEqual(rounds)
      expect(await accounts.get('ann')).toBe(rounds.length)
      expect(invoices).toEqual(rounds)
      expect(tokens.filter((token, at) => at > 0 && token <= tokens[at - 1])).toEqual([])
      await stop()
      expect(done).toHaveLength(all.length)
    }

    return { events, sell, work, expectCopiesToEqualTable, expectWorkDoneOnce, stop }
  }
  return { start }
}
