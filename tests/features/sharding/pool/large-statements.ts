/** Large statements under a heap of 256 MB, each in a new process, through the pool and through a plain client. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { startServer } from './fixture.ts'
import { createDatabase, type Engine, rowsOf } from './shop.ts'

export interface Shape {
  readonly rows: number
  readonly table?: 'items' | 'orders' | 'accounts' | 'countries' | 'notes'
  readonly tenants?: number
  readonly form?: 'literals' | 'parameters' | 'arrays' | 'script' | 'list' | 'quotes'
  /** The SQL of each row's note. */
  readonly cell?: string
  readonly tail?: string
  /** The most memory, as a multiple of the plain client's. Default 2. */
  readonly ratioMax?: number
}

const columns = 'user_id int NOT NULL, id int NOT NULL, note varchar(60)'
const schema = [
  `CREATE TABLE items (${columns}, PRIMARY KEY (user_id, id))`,
  `CREATE TABLE orders (${columns}, PRIMARY KEY (id))`,
  `CREATE TABLE accounts (${columns}, PRIMARY KEY (user_id, id), UNIQUE (note))`,
  `CREATE TABLE countries (${columns}, PRIMARY KEY (id))`,
]
const notes = `CREATE TABLE notes (${columns}, PRIMARY KEY (id))`
const program = fileURLToPath(new URL('large-statement.mjs', import.meta.url))

async function measure(input: object): Promise<{ written: number; peakMb: number; cpuMs: number }> {
  const options = ['--max-old-space-size=256', program, JSON.stringify(input)]
  return JSON.parse((await promisify(execFile)(process.execPath, options)).stdout)
}

export function largeStatementSuite(engine: Engine, shapes: readonly Shape[]): void {
  engineSuiteWith(describe)(engine, `large statements on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    beforeAll(async () => {
      server = await startServer(engine)
    }, 180_000)
    afterAll(() => server?.stop())

    for (const shape of shapes) {
      it(JSON.stringify(shape), { timeout: 900_000 }, async ({ onTestFinished, annotate }) => {
        const create = (texts: string[]) => createDatabase(engine, server.url, {}, texts)
        const plain = await create([...schema, notes])
        const [a, b] = [await create([...schema, notes]), await create(schema)]
        onTestFinished(
          async () => void (await Promise.all([plain, a, b].map(({ drop }) => drop()))),
        )
        const input = { engine, shape, urls: { plain: plain.url, a: a.url, b: b.url } }
        const expected = await measure({ ...input, isPlain: true })
        const actual = await measure(input)
        await annotate(JSON.stringify({ plain: expected, pool: actual }))

        const { table = 'items', ratioMax = 2 } = shape
        const totals = `SELECT count(*) AS n, coalesce(sum(1.0 * id * user_id), 0) AS total FROM ${table}`
        async function totalsIn(databases: (typeof plain)[]) {
          const rows = (await Promise.all(databases.map(({ pool }) => rowsOf(pool, totals)))).flat()
          return ['n', 'total'].map((name) => rows.reduce((sum, row) => sum + Number(row[name]), 0))
        }
        const holders = { countries: [b], notes: [a] }[table as string] ?? [a, b]
        expect(await totalsIn(holders)).toEqual(await totalsIn([plain]))
        expect(actual.written).toBe(expected.written)
        expect(actual.peakMb / expected.peakMb).toBeLessThanOrEqual(ratioMax)
      })
    }
  })
}
