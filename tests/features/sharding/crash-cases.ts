/** Resharding from two databases to four under load, while the mover is killed in each of its steps. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { byHash, type Shards } from '../../../src/api/data.ts'
import { decisionSpace } from '../../../src/core/primitives/decision/conditional-write.ts'
import { isContention } from '../../../src/features/sharding/database/shard.ts'
import { requirePlacement } from '../../../src/features/sharding/map/placement.ts'
import { until } from '../../examples/shop/running-shop.ts'
import { sql } from './connect.mjs'
import type { Fixture } from './fixture.ts'
import { seeded, type Tables } from './random-query.ts'

const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'
const users = isFull ? 20_000 : 600
const [buckets, writers, pauseMaxMs] = [384, 4, 250]
const tables = { accounts: 'user_id', orders: 'user_id' }
const schema = [
  'CREATE TABLE accounts (user_id INT PRIMARY KEY, writes INT)',
  'CREATE TABLE orders (user_id INT, id INT, PRIMARY KEY (user_id, id), FOREIGN KEY (user_id) REFERENCES accounts (user_id))',
]

const becomes = (state: string): string => `^(SET|UPDATE).* ${state},[a-d],`
/** Where the mover dies: inside the transaction of a statement, or `after` it. */
const kills = [
  { pattern: becomes('leaving'), nth: 2, after: true },
  { pattern: 'INSERT INTO holdfast_shard_change', after: true },
  { pattern: 'INSERT (OR ABORT )?INTO .orders' },
  { pattern: 'INSERT (OR ABORT )?INTO .orders', after: true },
  { pattern: becomes('frozen') },
  { pattern: becomes('frozen'), after: true, leavesPause: true },
  { pattern: becomes('left') },
  { pattern: becomes('left'), after: true, leavesPause: true },
  { pattern: 'DELETE FROM holdfast_shard_copied' },
  { pattern: becomes('left'), nth: 6, after: true },
]

/** Each write counts itself, adds an order and deletes the one before. Each user belongs to one writer. */
function load({ shard, query }: Shards<unknown>) {
  const writes = Array.from({ length: users }, () => 0)
  const state = { isOver: false, longestMs: 0, total: 0 }
  async function writer(lane: number): Promise<void> {
    const { below } = seeded(lane + 1)
    while (!state.isOver) {
      const user = below(users / writers) * writers + lane
      const next = (writes[user] ?? 0) + 1
      const startMs = performance.now()
      const lost = await shard(user)
        .transaction(
          (tx) =>
            inTurn(tx, [
              `UPDATE accounts SET writes = writes + 1 WHERE user_id = ${user}`,
              `DELETE FROM orders WHERE user_id = ${user} AND id = ${next - 1}`,
              `INSERT INTO orders VALUES (${user}, ${next})`,
            ]),
          { isolation: lane === 0 ? 'repeatable read' : 'read committed' },
        )
        .catch((error: unknown) => isContention(error) || Promise.reject(error))
      // The gap locks of MariaDB can make a deadlock with the mover.
      if (lost) continue
      state.longestMs = Math.max(state.longestMs, performance.now() - startMs)
      state.total += 1
      writes[user] = next
      const own = await query((all) =>
        all.selectFrom('orders').select('id').where('user_id', '=', user),
      )
      expect(own).toEqual([{ id: next }])
      await sleep(10)
    }
  }
  async function auditor(): Promise<void> {
    for (; !state.isOver; await sleep(isFull ? 200 : 30)) {
      const before = state.total
      const [found] = await query((all: Tables) =>
        all
          .selectFrom('orders')
          .select([all.fn.countAll().as('count'), all.fn.sum('id').as('sum')]),
      )
      expect(Number(found?.count)).toBe(users)
      expect(Number(found?.sum)).toBeGreaterThanOrEqual(before)
      expect(Number(found?.sum)).toBeLessThanOrEqual(state.total + writers)
    }
  }
  const ended = Promise.allSettled([
    auditor(),
    ...Array.from({ length: writers }, (_, lane) => writer(lane)),
  ])
  async function stop(): Promise<void> {
    state.isOver = true
    for (const end of await ended) if (end.status === 'rejected') throw end.reason
  }
  return { writes, state, stop }
}

function inTurn(tx: unknown, [first, ...rest]: string[]): unknown {
  if (first === undefined) return undefined
  const done = sql(tx, first)
  return done instanceof Promise ? done.then(() => inTurn(tx, rest)) : inTurn(tx, rest)
}

export function crashCases({ engine, databases, open, records, defer, server }: Fixture): void {
  const layout = { placement: byHash({ buckets }), tables }

  async function filled() {
    const all = await databases(['a', 'b', 'c', 'd'], ...schema)
    const { assign, bucketOf } = requirePlacement('placement', layout.placement)
    const owners = assign(['a', 'b'], [])
    for (const name of ['a', 'b'] as const) {
      const own = [...Array(users).keys()].filter(
        (user) => owners[bucketOf([BigInt(user)])] === name,
      )
      for (const table of Object.keys(tables))
        await all[name].ask(`INSERT INTO ${table} VALUES ${own.map((user) => `(${user}, 0)`)}`)
    }
    const old = open({ ...layout, databases: { a: all.a, b: all.b } })
    await old.shard(0).transaction(() => {})
    const orders = open({ ...layout, databases: all })
    const everywhere = async (text: string) =>
      (await Promise.all(Object.values(all).map(({ ask }) => ask(text)))).flat()

    /** Saves the five seconds after which another process would take over. */
    async function makeDue(): Promise<void> {
      const [store, key] = [await orders.node.port('records'), 'resharding/orders/grow']
      const expected = (await store.get(decisionSpace, key))?.version ?? 'absent'
      await store.put({ space: decisionSpace, key, expected, dueInMs: 0 })
    }

    /** Returns when the mover has reached its trap. */
    async function mover(trap: object) {
      await makeDue()
      const urls = Object.fromEntries(Object.entries(all).map(([name, { url }]) => [name, url]))
      const setup = {
        urls,
        records: records(),
        buckets,
        tables,
        trap: { nth: 1, ...trap },
      }
      const program = fileURLToPath(new URL('mover.live-child.mjs', import.meta.url))
      const child = spawn(process.execPath, [program, JSON.stringify(setup)], {
        stdio: ['pipe', 'pipe', 'inherit'],
      })
      defer(() => child.kill('SIGKILL'))
      const gone = once(child, 'close')
      expect(String(await Promise.race([once(child.stdout, 'data'), gone]))).toBe('struck\n')
      return { gone }
    }

    async function finish(): Promise<void> {
      await makeDue()
      await orders.node.start()
      expect(await orders.resharding.wait('grow')).toEqual({ status: 'committed' })
    }

    async function expectOnce(writes: readonly number[]): Promise<void> {
      const expected = writes.map((count, user) => `${user},${count}`).sort()
      for (const table of Object.keys(tables)) {
        const rows = await everywhere(`SELECT * FROM ${table}`)
        expect(rows.map((row) => String(Object.values(row))).sort()).toEqual(expected)
      }
      for (const { ask } of Object.values(all))
        expect((await ask('SELECT 1 FROM orders')).length).toBeGreaterThan(users / 6)
      for (const table of ['change', 'copied'])
        expect(await everywhere(`SELECT 1 FROM holdfast_shard_${table}`)).toEqual([])
    }
    return { all, old, orders, everywhere, mover, finish, expectOnce }
  }
  const four = ['a', 'b', 'c', 'd']

  it('SH-3, OR-1, OR-2, OR-5: from 2 to 4 databases with the mover killed ten times, every row is there once', async () => {
    const { all, old, orders, everywhere, mover, finish, expectOnce } = await filled()
    const { writes, state, stop } = load(orders)
    defer(stop)
    await orders.resharding.begin(
      { databases: four, pauseMaxMs: isFull ? pauseMaxMs : 1_000 },
      { id: 'grow' },
    )
    for (const trap of kills) {
      expect(await (await mover(trap)).gone).toEqual([null, 'SIGKILL'])
      if (!trap.leavesPause) continue
      // With no mover alive, a write to a paused bucket gets through.
      const [copied] = await everywhere(`SELECT shard_key FROM holdfast_shard_copied
        JOIN holdfast_shard_bucket USING (scope, bucket) WHERE state IN ('frozen', 'left')`)
      if (copied) await orders.shard(String(copied.shard_key)).transaction(() => {})
    }
    await finish()
    await stop()
    const [moved] = await all.c.ask('SELECT user_id FROM orders')
    const stale = old
      .shard(Number(moved?.user_id))
      .transaction((tx) => sql(tx, 'DELETE FROM orders'))
    await expect(stale).rejects.toThrow('add it to the databases')
    await expectOnce(writes)
    process.stdout.write(
      `${engine}: ${users * 2} rows, ${state.total} writes, the longest took ${Math.round(state.longestMs)} ms\n`,
    )
  }, 600_000)

  it('OR-1, OR-2: a mover that wakes after the end changes nothing, also over a crash of the server', async () => {
    const { orders, mover, finish, expectOnce } = await filled()
    await orders.resharding.begin({ databases: four }, { id: 'grow' })
    const hangs = `${records()}.hang`
    writeFileSync(hangs, '')
    await mover({
      pattern: 'SELECT id, bucket',
      nth: 3,
      after: true,
      hangs,
    })
    if (engine !== 'sqlite') await server().kill()
    await Promise.all([finish(), engine !== 'sqlite' && server().restart()])
    const { writes, state, stop } = load(orders)
    defer(stop)
    await until('writes', () => state.total > 100 || undefined)
    rmSync(hangs)
    await until('more writes', () => state.total > 150 || undefined)
    await stop()
    await expectOnce(writes)
  }, 600_000)
}
