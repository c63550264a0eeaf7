/** Whatever `check()` accepts behaves like one database after growth. Whatever it does not accept moves no row. */
import { randomUUID } from 'node:crypto'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { byHash, shards } from '../../../../src/api/data.ts'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { startServer } from '../pool/fixture.ts'
import { createDatabase, type Engine, range, rowsOf } from '../pool/shop.ts'
import { generatedSchema, type Schema } from './generated-schemas.ts'

const tenants = range(8)

/** Each group of statements has one form. Names collide within a round, and with those of the round before. */
function workload({ sides, queries }: Schema, round: number): Record<string, string[]> {
  const id = (tenant: number, at: number) => 1_000 * round + 10 * tenant + at
  const each = (statement: (tenant: number) => string) => tenants.map(statement)
  const ofSides = (label: string, statements: (table: string) => string[]) =>
    Object.fromEntries([...sides.keys()].map((table) => [`${label} ${table}`, statements(table)]))
  const insert = 'INSERT INTO items (id, tenant_id, name) VALUES'
  return {
    ...ofSides('insert', (table) =>
      each((t) => `INSERT INTO ${table} VALUES (${round}, ${t}, ${t}), (${round + 1}, ${t}, 1)`),
    ),
    insert: each((t) => `${insert} (${id(t, 0)}, ${t}, '${round}-${t}')`),
    collide: each((t) => `${insert} (${id(t, 1)}, ${t}, '${t % 2 ? 'Shared' : 'shared'}${t % 3}')`),
    rename: each(
      (t) => `UPDATE items SET name = 'taken${t % 2}' WHERE id = ${id(t, 0)} AND tenant_id = ${t}`,
    ),
    close: each((t) => `UPDATE items SET state = 'closed' WHERE tenant_id = ${t} AND id % 20 < 10`),
    refill: each((t) => `${insert} (${id(t, 2)}, ${t}, 'shared${t % 3}')`),
    reopen: each((t) => `UPDATE items SET state = 'open' WHERE tenant_id = ${t}`),
    ...ofSides('update', (table) =>
      each((t) => `UPDATE ${table} SET n = n + 2 WHERE tenant_id = ${t} AND id = 1`),
    ),
    ...ofSides('delete', (table) => [`DELETE FROM ${table} WHERE tenant_id = ${round} AND id = 2`]),
    ...ofSides('read', (table) => [`SELECT * FROM ${table} ORDER BY tenant_id, id`]),
    read: ['SELECT id, tenant_id, name, state, n FROM items ORDER BY id', ...queries],
  }
}

/** A row that breaks a unique index and a foreign key may be refused for either. */
const violations = ['ER_DUP_ENTRY', 'ER_NO_REFERENCED_ROW_2', '23505', '23503']

async function outcomeOf(pool, text: string) {
  try {
    const result = await pool.query(text)
    if (text.startsWith('SELECT')) return { rows: result.rows ?? result[0] }
    return { count: result.rowCount ?? result[0].affectedRows }
  } catch (error) {
    if (error.outcome === 'invalid') return { refused: error.message }
    return { error: violations.includes(error.code) ? 'violation' : (error.code ?? error.stack) }
  }
}

async function readUnderPolicies(pool) {
  const client = await pool.connect()
  try {
    await client.query('SET ROLE pg_read_all_data')
    return await outcomeOf(client, 'SELECT id FROM items ORDER BY id')
  } finally {
    client.release(true)
  }
}

async function openDatabases(engine: Engine, serverUrl: string, schema: Schema) {
  const [twin, a, b] = await Promise.all(
    [0, 0, 1].map(async (index) => {
      const statements = [...schema.statements, ...schema.ownStatements.map((own) => own(index))]
      const database = await createDatabase(engine, serverUrl, {}, statements)
      onTestFinished(database.drop)
      return database.pool
    }),
  )
  const placed = (kind: string) =>
    [...schema.sides.keys()].filter((table) => schema.sides.get(table) === kind)
  const driver = { postgres, mysql, mariadb }[engine]
  const namespace = `test-${randomUUID().slice(0, 8)}`
  async function deploy(pools: object) {
    const databases = Object.fromEntries(
      Object.entries(pools).map(([name, pool]) => [name, driver(pool)]),
    )
    const node = holdfast({ namespace, otherwise: databases.a, observe: [] })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    const shop = shards(node, 'shop', {
      databases,
      placement: byHash({ buckets: 4 }),
      defaultDatabase: 'a',
      tables: Object.fromEntries(
        ['items', ...placed('sharded')].map((table) => [table, 'tenant_id']),
      ),
      broadcast: placed('broadcast'),
      generatedIds: ['items.id'],
    })
    await node.start()
    return { node, shop, pool: shop.pool({ acrossShards: 'atomic' }) }
  }
  return { twin, a, b, deploy }
}

/** @returns whether the shards have grown. */
async function compareGrowth(engine: Engine, serverUrl: string, seed: number): Promise<boolean> {
  const schema = generatedSchema(engine, seed)
  const shown = `${JSON.stringify([...schema.sides])}\n${schema.statements.join(';\n')}`
  const { twin, a, b, deploy } = await openDatabases(engine, serverUrl, schema)
  /** A form that is refused with one database is never in the application. Growth must refuse no other. */
  const refusedForms = new Set<string>()

  async function compare(pool, round: number): Promise<void> {
    for (const [form, statements] of Object.entries(workload(schema, round))) {
      for (const text of statements) {
        if (refusedForms.has(form)) break
        const actual = await outcomeOf(pool, text)
        if (actual.refused && round === 1) refusedForms.add(form)
        else expect(actual, `${text}\n${shown}`).toEqual(await outcomeOf(twin, text))
      }
    }
    if (engine === 'postgres')
      expect(await readUnderPolicies(pool), shown).toEqual(await readUnderPolicies(twin))
  }

  const first = await deploy({ a })
  const findings = await first.shop.check()
  const isAccepted = findings.every(({ severity }) => severity !== 'error')
  await compare(first.pool, 1)
  await first.node.stop()

  const { shop, pool } = await deploy({ a, b })
  const end = await shop.resharding.run({ databases: ['a', 'b'], pauseMaxMs: 15_000 })
  if (end.status !== 'committed') {
    // Whether the new database has its own offsets shows only once it is listed.
    const later = isAccepted ? await shop.check() : findings
    // Whether a trigger of MySQL changes a moved row shows only in the copy.
    const isForetold = later.some(
      ({ severity, kind }) => severity === 'error' || kind === 'trigger-on-move',
    )
    expect(isForetold, `${end.reason}\n${shown}`).toBe(true)
    expect(end.status).toBe('rolled-back')
    expect(await rowsOf(b, 'SELECT id FROM items')).toEqual([])
    return false
  }
  expect(isAccepted, `${JSON.stringify(findings)}\n${shown}`).toBe(true)
  await compare(pool, 3)
  expect(await shop.verify(), shown).toEqual([])
  return true
}

export function growthSuite(engine: Engine, seeds: readonly number[]): void {
  engineSuiteWith(describe)(engine, `generated schemas on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    const grown: boolean[] = []
    beforeAll(async () => {
      server = await startServer(engine)
    })
    afterAll(() => server?.stop())

    it.each(seeds)('seed %i grows like one database, or not at all', async (seed) => {
      grown.push(await compareGrowth(engine, server.url, seed))
    })

    it('does not pass by refusing everything', () => {
      expect(grown.filter(Boolean).length).toBeGreaterThanOrEqual(Math.floor(grown.length / 4))
    })
  })
}
