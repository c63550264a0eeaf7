/**
 * The property: a generated query over shards gives the values and types that one database with all rows gives.
 */
import { inspect } from 'node:util'
import { format } from 'mysql2'
import { expect } from 'vitest'
import { byHash, type Shards } from '../../../src/api/data.ts'
import { errorText } from '../../../src/core/errors/describe-error.ts'
import { type Connected, sql } from './connect.mjs'
import type { Fixture } from './fixture.ts'
import { generatedQuery } from './generated-query.ts'
import { generatedSchema, type Schema } from './generated-schema.ts'
import type { Tables } from './random-query.ts'

const everything = { depth: null, maxArrayLength: null, breakLength: Number.POSITIVE_INFINITY }
/** Shows types and the order of columns. Of values that are equal, a database may return any. */
const shown = (rows: readonly unknown[]): string[] =>
  rows.map((row) =>
    inspect(row, everything)
      .replaceAll('[Object: null prototype] ', '')
      .replaceAll('BERN', 'Bern')
      .replace(/(?<=: )-0(?=[, ])/g, '0')
      // MySQL pads a constant in a CASE of decimals only if its plan has a temporary table.
      .replace(/'-1\.0+'/g, "'-1'"),
  )

const failure = (error: unknown): string[] => [errorText(error)]
/** The pool refuses some uses of the types that MySQL's literals and unions lose. */
const refusals = /in one expression with an aggregate|(An ENUM or SET|A ZEROFILL) column loses/

/** `HOLDFAST_SEEDS` sets the number of schemas. */
export const schemaSeeds = (count: number): number[] =>
  Array.from({ length: Number(process.env.HOLDFAST_SEEDS ?? count) }, (_, at) => at + 1)

export async function expectEqualToOneDatabase(
  { engine, databases, open }: Fixture,
  seed: number,
  queries: number,
): Promise<void> {
  const schema = generatedSchema(engine, seed)
  const names = ['a', 'b', 'c'].slice(0, 2 + (seed % 2))
  const { whole, ...parts } = await databases(['whole', ...names], ...schema.statements)
  if (whole === undefined) throw new Error('the control database is missing')
  const { shard, query, pool } = open({
    databases: parts,
    placement: byHash({ buckets: 16 }),
    tables: { orders: 'owner', items: 'owner' },
  })
  for (const key of schema.keys) {
    for (const [table, rows] of Object.entries(schema.rowsOf(key))) {
      const insert = `INSERT INTO ${table} VALUES (${rows.join('), (')})`
      await Promise.all([whole.ask(insert), shard(key).transaction((tx) => sql(tx, insert))])
    }
  }
  await expectSameResults({ engine, schema, seed, whole, query, pool }, seed * 1_000, queries)
}

export interface Comparison {
  readonly engine: Fixture['engine']
  readonly schema: Schema
  readonly seed: number
  readonly whole: Connected
  readonly query: Shards<unknown>['query']
  readonly pool: Shards<unknown>['pool']
  readonly hasBroadcast?: boolean
}

export async function expectSameResults(
  { engine, schema, seed, whole, query, pool, hasBroadcast }: Comparison,
  first: number,
  queries: number,
): Promise<void> {
  const differences: string[] = []
  const pooled = engine === 'sqlite' ? undefined : pool()
  let [withRows, refused] = [0, 0]
  for (let at = first; at < first + queries; at++) {
    let plain = { sql: '', parameters: [] as readonly unknown[] }
    const found = await query((tables: Tables) => {
      const built = generatedQuery(tables, schema, engine, at, hasBroadcast)
      plain = built.compile()
      return built
    }).then(shown, failure)
    // A query that one database rejects, such as for an overflow, has no right answer.
    const expected = await whole.ask(plain.sql, plain.parameters).then(shown, () => undefined)
    if (expected === undefined) continue
    if (expected.length > 0) withRows += 1
    const answers = [{ way: 'query()', rows: found, expected }]
    if (pooled) {
      // Every other query of mysql2 uses the binary protocol.
      const ask = (client) =>
        engine !== 'postgres' && at % 2
          ? client.execute(format(plain.sql, [...plain.parameters])).then(([rows]) => rows)
          : sql(client, plain.sql, [...plain.parameters])
      const rows = await ask(pooled).then(shown, failure)
      if (refusals.test(rows[0])) refused += 1
      else answers.push({ way: 'pool()', rows, expected: shown(await whole.transaction(ask)) })
    }
    for (const { way, rows, expected } of answers) {
      const row = [...expected, undefined].findIndex((text, index) => text !== rows[index])
      if (row < 0) continue
      differences.push(
        `query ${at}: ${plain.sql} ${JSON.stringify(plain.parameters)}\n  one database, row ${row}: ${expected[row]}\n  ${way}: ${rows[row]}`,
      )
    }
  }
  await pooled?.end()
  const types = schema.columns.map(({ name, sql }) => `${name} ${sql}`).join(', ')
  expect(
    differences.length,
    `schema ${seed}: ${types}\n${differences.slice(0, 3).join('\n')}\n`,
  ).toBe(0)
  if (queries > 20) expect(refused).toBeLessThan(queries / 5)
  if (queries > 20) expect(withRows).toBeGreaterThan(queries / 3)
}
