/** Three real Postgres servers with a table of orders, and nodes that share a store of leases. All ends with the test. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { type EngineServer, postgresGroup } from '../../../../src/api/testing/engines.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { Database } from '../../../../src/core/ports/transaction.ts'
import type { PgTransaction } from '../../../../src/drivers/postgres/database.ts'
import { holdfast } from '../../../../src/index.ts'
import { postgresQuery } from '../../../../src/testing/engines/postgres/postgres-query.ts'

export const names = ['a', 'b', 'c'] as const

export interface Fixture {
  server(name: string): EngineServer
  /** The first column, on a connection of its own. */
  sql(name: string, text: string): Promise<unknown[]>
  rewind(name: string, primary: string): Promise<void>
  databases(): Record<(typeof names)[number], Database<PgTransaction>>
  node(): HoldfastNode
}

export function databaseAt(connectionString: string): Database<PgTransaction> {
  return postgres(new pg.Pool({ connectionString, max: 6 }).on('error', () => {}))
}

export async function fixture(observe = []): Promise<Fixture> {
  // As Postgres ships it: the kit's shorter pause would hide a failover that waits for it.
  const group = await postgresGroup(3, {
    settings: { autovacuum: 'off', wal_retrieve_retry_interval: '5s' },
  })
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-replicas-'))
  const nodes: HoldfastNode[] = []
  onTestFinished(async () => {
    await Promise.all(nodes.map((node) => node.stop({ drainMs: 0 })))
    await group.stop()
    rmSync(folder, { recursive: true, force: true })
  })
  const server = (name: string) => group.servers['abc'.indexOf(name)] as EngineServer
  const at = (name: string) => databaseAt(server(name).url)
  const sql = async (name: string, text: string) =>
    (await postgresQuery(server(name).port, text, 60_000)).map(([value]) => value)
  await sql('a', 'CREATE TABLE orders (id integer PRIMARY KEY)')
  for (const name of names) await eventually(() => sql(name, 'TABLE orders')).toEqual([])
  return {
    server,
    sql,
    rewind: (name, primary) => group.rewind(server(name), server(primary)),
    databases: () => ({ a: at('a'), b: at('b'), c: at('c') }),
    node() {
      const node = holdfast({
        namespace: 'shop',
        otherwise: sqlite(join(folder, 'leases.db')),
        observe,
      })
      nodes.push(node)
      return node
    },
  }
}

export const eventually = (read: () => unknown): ReturnType<typeof expect.poll> =>
  expect.poll(read, { timeout: 120_000, interval: 25 })

export const insert =
  (id: number) =>
  (tx: { query(text: string): Promise<unknown> }): Promise<unknown> =>
    tx.query(`INSERT INTO orders VALUES (${id})`)
