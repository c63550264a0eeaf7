/**
 * Runs the calls of an ORM through the pool and on the twin, where the ORM has its own client. A call whose name starts with
 * "error" must fail on the twin, and every other call must succeed there.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Shop } from '../../features/sharding/pool/shop.ts'

export const ormNames = ['prisma', 'drizzle', 'typeorm', 'kysely', 'knex', 'sequelize']

export interface Comparison {
  readonly same: string[]
  readonly refused: Record<string, string>
  readonly wrong: Record<string, unknown>
}

/** Reduces the clients' own results to their rows and counts. */
function comparable(_: string, value) {
  if (typeof value === 'bigint') return `${value}n`
  if (value?.command) return [value.command, value.rowCount, value.rows]
  return value?.serverStatus === undefined ? value : [value.affectedRows, value.insertId]
}

const causeOf = (error) => error.driverError ?? error.original ?? error.cause
const isRefusal = (error) =>
  error !== undefined && (error.code === 'invalid-argument' || isRefusal(causeOf(error)))

async function attempt(call) {
  try {
    return { answer: JSON.parse(JSON.stringify([await call()], comparable)) }
  } catch (error) {
    const { code, constraint, table, detail, message = detail } = causeOf(error) ?? error
    // MySQL names the database, which differs.
    const text = message.replace(/pool_\w{8}/g, 'shop')
    return { error, answer: { name: error.name, code, constraint, table, text } }
  }
}

async function changedRows(shop: Shop) {
  const { actual, expected } = await shop.tables()
  const without = (rows, others) =>
    rows.filter((row) => !others.some((other) => isDeepStrictEqual(row, other)))
  return Object.keys(actual)
    .filter((table) => !isDeepStrictEqual(actual[table], expected[table]))
    .map((table) => ({
      table,
      extra: without(actual[table], expected[table]),
      missing: without(expected[table], actual[table]),
    }))
}

/** Moves buckets back and forth until the returned function is called. */
function keepResharding(shop: Shop): () => Promise<void> {
  let isStopped = false
  async function move() {
    while (!isStopped) {
      for (const databases of [['b'], ['a', 'b']]) {
        const end = await shop.shop.resharding.run(
          { databases, pauseMaxMs: 10_000 },
          { id: crypto.randomUUID() },
        )
        if (end.status !== 'committed') throw new Error(JSON.stringify(end))
      }
    }
  }
  const moving = move()
  moving.catch(() => {}) // the caller awaits it later
  return () => {
    isStopped = true
    return moving
  }
}

export async function compareOrm(
  shop: Shop,
  orm: string,
  pool: unknown,
  { only = /./, isResharding = false } = {},
): Promise<Comparison> {
  const { open } = await import(`./${orm}.mjs`)
  const { engine, urls } = shop
  const place = { engine, dialect: engine === 'postgres' ? engine : 'mysql' }
  await shop.reset()
  const sharded = await open({ ...place, url: urls.a, pool })
  const plain = await open({ ...place, url: urls.twin })
  const stopResharding = isResharding ? keepResharding(shop) : undefined
  const { same, refused, wrong }: Comparison = { same: [], refused: {}, wrong: {} }
  for (const name of Object.keys(plain.calls).filter((name) => only.test(name))) {
    const actual = await attempt(sharded.calls[name])
    const expected = isRefusal(actual.error) ? undefined : await attempt(plain.calls[name])
    const rows = isResharding ? [] : await changedRows(shop)
    if (rows.length > 0) {
      wrong[name] = { rows, actual: actual.answer }
      await shop.reset()
    } else if (expected === undefined) refused[name] = actual.answer.text
    else if (
      isDeepStrictEqual(actual.answer, expected.answer) &&
      name.startsWith('error') === 'error' in expected
    )
      same.push(name)
    else wrong[name] = { actual: actual.answer, expected: expected.answer }
  }
  await Promise.all([sharded.end(), plain.end(), stopResharding?.()])
  const rows = await changedRows(shop)
  if (rows.length > 0) wrong['the tables at the end'] = rows
  return { same, refused, wrong }
}
