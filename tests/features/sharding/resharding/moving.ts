/** A test fixture: a full database "a" that is about to move to an empty "b". */
import { expect } from 'vitest'
import { byHash, type ShardsOptions } from '../../../../src/api/data.ts'
import { type Connected, sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'

export const committed = { status: 'committed' }
export const isMysql = (engine: string): boolean => engine === 'mariadb' || engine === 'mysql'

/** Sorted, as text. */
export async function rowsIn(databases: readonly Connected[], select: string): Promise<string[]> {
  const found = await Promise.all(databases.map(({ ask }) => ask(select)))
  return found.flatMap((rows) => rows.map((row) => JSON.stringify(Object.values(row)))).sort()
}

export const countIn = async ({ ask }: Connected, from: string): Promise<number> =>
  Number((await ask(`SELECT count(*) AS count FROM ${from}`))[0]?.count)

/** A derived table with the column `n`, from 0 to below `count`, which is at most a million. */
export function numbers(count: number): string {
  const digits = `(${Array.from({ length: 10 }, (_, at) => `SELECT ${at} AS d`).join(' UNION ALL ')})`
  const places = Array.from({ length: String(count - 1).length }, (_, at) => at)
  const sum = places.map((at) => `p${at}.d * ${10 ** at}`).join(' + ')
  return `(SELECT ${sum} AS n FROM ${places.map((at) => `${digits} p${at}`)} WHERE ${sum} < ${count}) numbers`
}

/** Synchronous on SQLite. */
export function inTurn(tx: unknown, [first, ...rest]: readonly string[]): unknown {
  if (first === undefined) return undefined
  const done = sql(tx, first)
  return done instanceof Promise ? done.then(() => inTurn(tx, rest)) : inTurn(tx, rest)
}

/** The database, which calls `hook` whenever Holdfast takes a connection for itself. */
export const hooked = (database: Connected, hook: () => Promise<void>): Connected => ({
  ...database,
  session: () => hook().then(() => database.session()),
})

export const hasState = async (database: Connected, state: string): Promise<boolean> =>
  (await countIn(database, `holdfast_shard_bucket WHERE state = '${state}'`).catch(() => 0)) > 0 // no table before the first start

export async function moving(
  { databases, open }: Fixture,
  tables: ShardsOptions<unknown>['tables'],
  schema: readonly string[],
  rows: readonly string[] = [],
) {
  const { a, b } = await databases(['a', 'b'], ...schema)
  for (const text of rows) await a.ask(text)
  const dump = (databases: readonly Connected[]) =>
    Promise.all(Object.keys(tables).map((table) => rowsIn(databases, `SELECT * FROM ${table}`)))

  async function start(options: Partial<ShardsOptions<unknown>> = {}) {
    const all = { tables, placement: byHash({ buckets: 4 }), databases: { a, b }, ...options }
    const first = open({
      tables,
      placement: all.placement,
      databases: { a: all.databases.a as Connected },
    })
    await first.node.start()
    await first.node.stop()
    const opened = open(all)
    await opened.node.start()
    const run = (pauseMaxMs = 10_000) => opened.resharding.run({ databases: ['b'], pauseMaxMs })
    return {
      ...opened,
      options: all,
      run,
      async expectMoved(): Promise<void> {
        const before = await dump([a])
        expect(before.flat()).not.toEqual([])
        expect(await run()).toEqual(committed)
        expect(await dump([b])).toEqual(before)
        expect((await dump([a])).flat()).toEqual([])
      },
      async expectRefused(reason: RegExp): Promise<void> {
        const before = [await dump([a]), await dump([b])]
        expect(await run()).toEqual({
          status: 'rolled-back',
          reason: expect.stringMatching(reason),
        })
        expect([await dump([a]), await dump([b])]).toEqual(before)
      },
    }
  }
  return { a, b, start }
}
