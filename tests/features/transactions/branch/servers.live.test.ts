/** Branches on database servers: concurrent requests, and XA with replicas, restarts and a small pool. */
import { json } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { byHash, shards } from '../../../../src/api/data.ts'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { branch, remoteBranch, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { BranchStore } from '../../../../src/core/ports/database-store.ts'
import type { Database } from '../../../../src/core/ports/transaction.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { until } from '../../../../src/testing/engines/until.ts'
import { caller, listen } from './fixture.ts'

interface Tx {
  query(text: string): Promise<unknown>
}

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** Repeats after a failure, as a coordinator does. */
const statusOf =
  (send: ReturnType<typeof caller>) =>
  (...request: Parameters<typeof send>) =>
    until('it responds', 60_000, async () => (await send(...request)).status)

async function replica(
  { url }: EngineServer,
  table: string,
  pause?: (tx: Tx, cents: number) => unknown,
  runtime?: Runtime,
) {
  const pool = url.startsWith('mysql')
    ? mysql.createPool({ uri: url, connectionLimit: 3 })
    : new pg.Pool({ connectionString: url, max: 3 }).on('error', () => {})
  const database: Database<Tx> = pool instanceof pg.Pool ? postgres(pool) : mariadb(pool)
  const node = holdfast({ namespace: table, observe: [], runtime })
  onTestFinished(() => node.stop().then(() => pool.end()))
  await (pool as Tx).query(`CREATE TABLE IF NOT EXISTS ${table} (id SERIAL PRIMARY KEY, cents INT)`)
  async function add(cents: number, { tx }: { tx: Tx }) {
    await tx.query(`INSERT INTO ${table} (cents) VALUES (${cents})`)
    await pause?.(tx, cents)
    return cents > 100 ? refuse('too much') : cents
  }
  const xa = branch(node, 'xa', { database, prepare: add, timeoutMs: 600_000 })
  const tcc = branch(node, 'tcc', {
    database,
    try: add,
    confirm() {},
    cancel: (_, context) => add(-context.result, context),
  })
  await node.start()
  return {
    node,
    endpoint: xa,
    xa: statusOf(caller(node, remoteBranch(xa), 'xa')),
    tcc: statusOf(caller(node, remoteBranch(tcc))),
    async balance() {
      const result = Object(await (pool as Tx).query(`SELECT SUM(cents) AS cents FROM ${table}`))
      return Number((result.rows ?? result[0])[0].cents)
    },
  }
}

function mysqlCases(server: () => EngineServer): void {
  it('XA: another replica ends a branch without closing a connection, in no more statements', async () => {
    const [first, second] = [
      await replica(server(), 'detached'),
      await replica(server(), 'detached'),
    ]
    const admin = await mysql.createConnection(server().url)
    onTestFinished(() => admin.end())
    async function counts(): Promise<number[]> {
      const names = "'Com_do', 'Com_insert', 'Com_kill', 'Com_xa_commit'"
      const [rows] = await admin.query(`SHOW GLOBAL STATUS WHERE Variable_name IN (${names})`)
      return (rows as { Value: string }[]).map(({ Value }) => Number(Value))
    }
    const before = await counts()
    await first.xa('action', 'a', 1)
    await second.xa('commit', 'a')
    // The named lock and its release, the row and its marker, and the commit.
    expect((await counts()).map((count, at) => count - (before[at] ?? 0))).toEqual([2, 2, 0, 1])
    expect(await first.balance()).toBe(1)
  })

  it('XA: names the privilege that the user lacks', async () => {
    const admin = await mysql.createConnection(server().url)
    await admin.query('CREATE USER app')
    await admin.query('GRANT ALL ON test.* TO app')
    await admin.end()
    const url = Object.assign(new URL(server().url), { username: 'app' }).href
    const { node, endpoint } = await replica({ ...server(), url }, 'grants')
    const send = caller(node, remoteBranch(endpoint), 'xa')
    await expect(send('action', 'a', 1)).rejects.toThrow('XA_RECOVER_ADMIN')
  })
}

function mariadbCases(server: () => EngineServer): void {
  it('XA: a duplicate of a commit does not close the connection that commits', async () => {
    const real = nodeRuntime()
    onTestFinished(() => real.close())
    // The connection keeps its branch for 250 ms, and the commit may take 5 s. A slow machine must not exceed either.
    const schedule = (ms, ...rest) =>
      real.timers.schedule([250, 5_000].includes(ms) ? 60_000 : ms, ...rest)
    const runtime = { ...real, timers: { ...real.timers, schedule } }
    const { xa, balance } = await replica(server(), 'twice', undefined, runtime)
    const admin = await mysql.createConnection(server().url)
    onTestFinished(() => admin.end())
    const kills = async () => (await admin.query("SHOW GLOBAL STATUS LIKE 'Com_kill'"))[0]
    const before = await kills()
    await xa('action', 'a', 5)
    await admin.query('BACKUP STAGE START')
    await admin.query('BACKUP STAGE BLOCK_COMMIT')
    const commits = [xa('commit', 'a')]
    const blocked = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'XA COMMIT%'"
    await until('it commits', 60_000, async () => (await admin.query(blocked))[0].length > 0)
    commits.push(xa('commit', 'a'))
    await setTimeout(200) // for a KILL to arrive
    await admin.query('BACKUP STAGE END')
    expect(await kills()).toEqual(before)
    expect(await Promise.all(commits)).toEqual(['done', 'done'])
    expect(await balance()).toBe(5)
  })
}

function postgresCases(server: () => EngineServer): void {
  it('XA: a handler may change its role', async () => {
    const admin = new pg.Pool({ connectionString: server().url })
    await admin.query('CREATE ROLE tenant; CREATE ROLE app LOGIN IN ROLE tenant')
    await admin.query('CREATE DATABASE roles OWNER app')
    await admin.end()
    const url = Object.assign(new URL(server().url), { username: 'app', pathname: '/roles' }).href
    const { xa, balance } = await replica({ ...server(), url }, 'roles', (tx) =>
      tx.query('SET LOCAL ROLE tenant'),
    )
    await xa('action', 'a', 1)
    expect([await xa('commit', 'a'), await balance()]).toEqual(['done', 1])
  })

  it.each(['local', 'session'])('XA: a handler may set its %s search path', async (scope) => {
    const { xa, balance } = await replica(server(), `path_${scope}`, (tx) =>
      tx.query(`SET ${scope} search_path = tenant`),
    )
    await xa('action', 'a', 1)
    expect([await xa('commit', 'a'), await balance()]).toEqual(['done', 1])
  })

  it('on shards, a marker is in the schema of its key and moves with it', async () => {
    const schemaOf = async (schema: string) => {
      const options = `-c search_path=${schema}`
      const pool = new pg.Pool({ connectionString: server().url, options }).on('error', () => {})
      onTestFinished(() => pool.end())
      await pool.query(`CREATE SCHEMA ${schema}; CREATE TABLE holds (sku INT PRIMARY KEY)`)
      return postgres(pool, { schema: `${schema}_holdfast` })
    }
    const databases = { east: await schemaOf('east'), west: await schemaOf('west') }
    const node = holdfast({ namespace: 'sharded', otherwise: databases.east, observe: [] })
    onTestFinished(() => node.stop())
    const placement = byHash({ buckets: 2 })
    const shop = shards(node, 'shop', { databases, placement, tables: { holds: 'sku' } })
    const released: unknown[] = []
    const hold = branch(node, 'hold', {
      database: shop,
      shardKey: (sku: number) => sku,
      try: async (sku, { tx }) => void (await tx.query('INSERT INTO holds VALUES ($1)', [sku])),
      confirm() {},
      cancel: (sku) => released.push(sku),
    })
    await node.start()
    const send = statusOf(caller(node, remoteBranch(hold)))
    const skus = [0, 1, 2, 3]
    for (const sku of skus) await send('try', `g${sku}`, sku)
    for (const name of ['west', 'east']) {
      const end = await shop.resharding.run({ databases: [name] }, { id: name })
      expect(end).toMatchObject({ status: 'committed' })
      for (const sku of skus) await send('cancel', `g${sku}`, sku)
    }
    expect(released).toEqual(skus)

    const run = () => {}
    const database = postgres(shop.pool())
    expect(() => branch(node, 'pool', { database, run })).toThrow('with the option shardKey')
    const commit = twoPhaseCommit(node, 'pool', { version: 1 })
    expect(() => commit.step('a', { database, run })).toThrow('cannot prepare')
    const [east, west, again] = await Promise.all(
      [databases.east, databases.west, databases.east].map((one) =>
        one.branches(node.runtime).identify?.(),
      ),
    )
    expect([east === west, east === again]).toEqual([false, true])
  })

  it('XA: waits for a pool that other work keeps busy for longer than a response may take', async () => {
    let busy = 0
    const pause = (tx: Tx, cents: number) => {
      busy += 1
      return cents === 0 && tx.query('SELECT pg_sleep(6)')
    }
    const { node, endpoint, tcc } = await replica(server(), 'busy', pause)
    const others = [...'abc'].map((gid) => tcc('try', gid, 0))
    await until('the pool is busy', 60_000, () => busy === 3)
    const send = caller(node, remoteBranch(endpoint), 'xa', { timeoutMs: 600_000 })
    expect((await send('action', 'a', 1)).status).toBe('done')
    await Promise.all([send('rollback', 'a'), ...others])
  })

  it('reports the commit of a branch whose marker is in another schema', async () => {
    const { node } = await replica(server(), 'schemata')
    const storeOf = (schema: string) =>
      postgres(server().url, { schema }).branches(node.runtime) as BranchStore<unknown>
    const id = { key: 'schemas', label: '' }
    const open = await storeOf('one').begin(id)
    await open.prepare()
    open.abandon()
    expect(await storeOf('two').finish(id, 'committed')).toBe('committed')
  })
}

for (const [engine, start] of [
  ['postgres', postgresServer],
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `on ${engine}`, () => {
    let server: EngineServer
    beforeAll(async () => {
      server = await start()
    })
    afterAll(() => server.stop())

    it('TCC: concurrent tries and cancels leave nothing', async () => {
      const { tcc, balance } = await replica(server, 'races')
      await Promise.all([tcc('try', 'kept', 5), tcc('try', 'kept', 5), tcc('try', 'no', 500)])
      for (const gid of 'abcd')
        await Promise.all(
          (['try', 'cancel', 'try', 'cancel'] as const).map((operation) => tcc(operation, gid, 1)),
        )
      expect(await balance()).toBe(5)
    })

    it('XA: repeats change nothing, and nothing prepares after a rollback or refusal', async () => {
      const { xa, balance } = await replica(server, 'repeats')
      for (const operation of ['action', 'action', 'commit', 'commit', 'action'] as const)
        expect(await xa(operation, 'a', 5)).toBe('done')
      expect(await xa('rollback', 'a')).toBe('refused')
      await xa('action', 'b', 1)
      for (const gid of 'bbc') expect(await xa('rollback', gid)).toBe('done')
      expect(await xa('action', 'd', 500)).toBe('refused')
      for (const gid of 'bcd')
        expect([await xa('action', gid, 1), await xa('commit', gid)]).toEqual([
          'refused',
          'refused',
        ])
      expect(await balance()).toBe(5)
    })

    it('XA: reports its state, and fails the rollback of a branch in another database', async () => {
      const { node, endpoint, xa } = await replica(server, 'facts')
      const send = (more = {}) => caller(node, remoteBranch(endpoint), 'xa', more)
      const stateOf = async (gid: string) =>
        Object(await send({ asksState: true })('rollback', gid)).state
      const { databaseId } = Object(await send()('action', 'a', 1))
      expect([await stateOf('a'), await stateOf('b')]).toEqual(['applied', 'not-applied'])
      await xa('commit', 'a')
      expect(await stateOf('a')).toBe('committed')
      await expect(send({ databaseId: 'other' })('rollback', 'b')).rejects.toThrow(
        'not in this database',
      )
      // As after a crash between a rollback and its marker.
      expect((await send({ databaseId })('rollback', 'b')).status).toBe('done')
      // As after a failover.
      await xa('action', 'c', 1)
      expect(await statusOf(send({ databaseId: 'other' }))('rollback', 'c')).toBe('done')
    })

    it('XA: prepares more branches than it has connections, and a successor commits them', async () => {
      const first = await replica(server, 'restarts')
      for (const gid of 'abcde') await first.xa('action', gid, 1)
      await first.node.stop()
      const { xa, balance } = await replica(server, 'restarts')
      expect(await balance()).toBe(0)
      for (const gid of 'abcde') await xa('commit', gid)
      expect(await balance()).toBe(5)
    })

    it('XA: another replica defers a duplicate, and rolls back a running action', async () => {
      let resume: (() => void) | undefined
      const first = await replica(
        server,
        'replicas',
        () =>
          new Promise<void>((resolve) => {
            resume = resolve
          }),
      )
      const { xa, balance } = await replica(server, 'replicas')
      const running = first.xa('action', 'a', 1)
      await until('it runs', 60_000, () => resume !== undefined)
      expect(await xa('action', 'a', 1)).toBe('ongoing')
      expect(await xa('rollback', 'a')).toBe('done')
      resume?.()
      expect([await running, await balance()]).toEqual(['refused', 0])
    })

    it('XA: a second or joined branch does not wait for the connections of others', async () => {
      const blocked: (() => void)[] = []
      const pause = (_: Tx, cents: number) =>
        cents === 0 && new Promise<void>((resolve) => blocked.push(resolve))
      const { node, endpoint, xa } = await replica(server, 'urgent', pause)
      const as = (branchId: string) =>
        statusOf(caller(node, remoteBranch(endpoint), 'xa', { branchId, timeoutMs: 600_000 }))
      await xa('action', 'holder', 1)
      const others = [as('01')('action', 'waiter', 0)]
      await until('the permit is taken', 60_000, () => blocked.length === 1)
      others.push(as('01000001')('action', 'waiter', 0))
      await until('the joined branch runs', 60_000, () => blocked.length === 2)
      expect(await as('02')('action', 'holder', 1)).toBe('done')
      for (const resume of blocked) resume()
      await Promise.all(others)
    })

    if (engine === 'postgres') postgresCases(() => server)
    if (engine === 'mysql') mysqlCases(() => server)
    if (engine === 'mariadb') mariadbCases(() => server)

    it('XA: registers itself when an SDK of DTM calls it', async () => {
      const { endpoint, xa, balance } = await replica(server, 'sdk')
      let registered: unknown
      const dtm = await listen(async (request, response) => {
        registered = await json(request)
        response.end()
      })
      const ids = { gid: 'a', branch_id: '01', trans_type: 'xa' }
      const query = new URLSearchParams({ ...ids, op: 'action', dtm, phase2_url: `${dtm}/own` })
      await until(
        'it prepares',
        60_000,
        async () =>
          (await endpoint.fetch(new Request(`${dtm}?${query}`, { method: 'POST', body: '2' }))).ok,
      )
      expect(registered).toEqual({ ...ids, url: `${dtm}/own` })
      await xa('commit', 'a')
      expect(await balance()).toBe(2)
    })
  })
}
