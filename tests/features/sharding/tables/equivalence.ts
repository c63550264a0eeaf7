/**
 * The property of `../equivalence.ts` with table shards and a broadcast table: before, during and after a resharding.
 */
import { expect } from 'vitest'
import { byHash, type TableShardsOptions } from '../../../../src/api/data.ts'
import { sql } from '../connect.mjs'
import { expectSameResults } from '../equivalence.ts'
import type { Fixture } from '../fixture.ts'
import { generatedSchema } from '../generated-schema.ts'
import { countIn, hooked } from '../resharding/moving.ts'

type Layout = Readonly<Partial<Record<'orders' | 'items', TableShardsOptions>>>

/** Joined tables that share their rule, that do not, and that are not split on either side. */
const layouts: readonly Layout[] = [
  { orders: { count: 3, key: 'id' }, items: { count: 3, key: 'order_id' } },
  { orders: { count: 4, key: 'id', by: 'modulo' }, items: { count: 2 } },
  { items: { count: 3, key: 'line', by: (line: number) => line % 3 } },
  { orders: { count: 4 } },
  { orders: { count: 3 }, items: { count: 3 } },
]
const positions: Readonly<Record<string, number>> = { id: 1, order_id: 1, line: 2 }

const kinds = 'CREATE TABLE kinds (kind INT PRIMARY KEY, low INT, high INT, label VARCHAR(9))'
const kindRows = `INSERT INTO kinds VALUES (1, 0, 1, 'first'), (2, 0, 8, 'early'), (3, 101, 102, NULL),
  (4, 200, 300, 'third'), (5, 900, 999, 'none'), (6, NULL, NULL, 'open'), (7, 3, 4, 'fourth')`

export async function expectTableShardsEqual(
  { engine, databases, open }: Fixture,
  seed: number,
  queries: number,
): Promise<void> {
  const schema = generatedSchema(engine, seed)
  const layout = layouts[seed % layouts.length] as Layout
  const physical = schema.statements.flatMap((text) => {
    const table = /^CREATE TABLE (\w+)/.exec(text)?.[1] as keyof Layout
    const length = layout[table]?.count
    return length ? Array.from({ length }, (_, at) => text.replace(table, `${table}_${at}`)) : text
  })
  const { whole } = await databases(['whole'], ...schema.statements, kinds, kindRows)
  const { a, b, c } = await databases(['a', 'b', 'c'], ...physical, kinds)
  const entry = (tableShards?: TableShardsOptions) =>
    tableShards ? { key: 'owner', tableShards } : 'owner'
  const definition = {
    placement: byHash({ buckets: 16 }),
    tables: { orders: entry(layout.orders), items: entry(layout.items) },
    broadcast: ['kinds'],
  }
  const first = open({ ...definition, databases: seed % 3 === 0 ? { a } : { a, b } })
  await first.broadcast((tx) => sql(tx, kindRows))
  for (const key of schema.keys) {
    const shard = first.shard(key)
    for (const [table, rows] of Object.entries(schema.rowsOf(key))) {
      const at = positions[String(layout[table as keyof Layout]?.key)]
      await whole.ask(`INSERT INTO ${table} VALUES (${rows.join('), (')})`)
      for (const row of rows) {
        const name = shard.table(table, at === undefined ? undefined : Number(row[at]))
        await shard.transaction((tx) => sql(tx, `INSERT INTO ${name} VALUES (${row})`))
      }
    }
  }
  const { query, pool } = open({ ...definition, databases: { a, b, c } })
  const comparison = { engine, schema, seed, whole, query, pool, hasBroadcast: true }
  let next = seed * 1_000
  const compare = (count: number): Promise<void> => {
    next += count
    return expectSameResults(comparison, next - count, count)
  }
  await compare(queries)

  // The mover waits for these queries, at each step at which a row is in two databases.
  const during: Promise<void>[] = []
  async function whileCopied(): Promise<void> {
    const copied = await countIn(c, 'holdfast_shard_copied').catch(() => 0) // no table before the preflight
    if (copied === 0 || during.length >= queries / 2) return
    during.push(compare(2))
    await Promise.allSettled(during)
  }
  const mover = open({ ...definition, databases: { a, b, c: hooked(c, whileCopied) } })
  await mover.node.start()
  const input = { databases: ['b', 'c'], pauseMaxMs: 10_000 }
  expect(await mover.resharding.run(input)).toEqual({ status: 'committed' })
  await Promise.all(during)
  if (schema.keys.length > 2) expect(during.length).toBeGreaterThan(1)
  await compare(queries)
}
