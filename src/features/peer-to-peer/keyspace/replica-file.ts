/**
 * The SQLite file that holds a member's replicas, with one row per key and one header per shard. A write that is too large for
 * one batch goes through a staging table, so a crash never leaves a partial delta.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { splitIntoPages } from '../../../core/protocols/keyspace/exchange.ts'
import type { Entry, Stored } from '../../../core/protocols/keyspace/types.ts'
import { openLocked } from '../../../core/runtime/disk.ts'
import type { SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'

export interface ReplicaFile {
  /** Loads the state of each shard, and fences all other writers of the file. */
  load(layout: string): Promise<Map<number, Stored>>
  /** Safe to repeat. @throws {ConfigurationError} another process has loaded the file. */
  write(shard: number, stored: Stored): Promise<void>
  close(): Promise<void>
}

const migrations = [
  `CREATE TABLE owner (id INTEGER PRIMARY KEY, layout TEXT NOT NULL, incarnation TEXT NOT NULL);
   CREATE TABLE headers (shard INTEGER PRIMARY KEY, header TEXT NOT NULL);
   CREATE TABLE entries (shard INTEGER, key TEXT, versions TEXT, PRIMARY KEY (shard, key)) WITHOUT ROWID;
   CREATE INDEX removed ON entries (shard) WHERE versions IS NULL;
   CREATE TABLE staged (shard INTEGER, key TEXT, versions TEXT, PRIMARY KEY (shard, key)) WITHOUT ROWID`,
]
const batchSize = 262_144
const statement = (sql: string, ...parameters: SqlValue[]): SqlStatement => ({ sql, parameters })

/**
 * Members may share `folder`, so each file has a folder of its own for its lock.
 * @param names the kind of the feature and its name.
 * @throws {ConfigurationError} the file is in use.
 */
export function openReplicaFile(
  node: HoldfastNode,
  folder: string,
  names: readonly string[],
): Promise<ReplicaFile> {
  const { disk, identity } = node.runtime
  const name = [node.namespace, ...names, identity.process].map(encodeURIComponent).join('+')
  return openLocked(disk, `${folder}/${name}.lock`, async () => {
    await disk.makeDirectory(folder)
    return openFile(node, `${folder}/${name}.db`, names)
  })
}

async function openFile(
  { runtime, encryption }: HoldfastNode,
  path: string,
  names: readonly string[],
): Promise<ReplicaFile> {
  const { process, incarnation } = runtime.identity
  const file = await runtime.sql.open({ path, migrations })
  const fence = {
    ...statement('SELECT 1 FROM owner WHERE incarnation = ?1', incarnation),
    expect: 1,
  }

  async function queryRows(mode: 'read' | 'write', query: SqlStatement) {
    return (await file.run({ mode, statements: [query] })).results[0]?.rows ?? []
  }

  async function commit(...statements: SqlStatement[]): Promise<void> {
    const { refusedAt } = await file.run({ statements: [fence, ...statements] })
    if (refusedAt === undefined) return
    throw new ConfigurationError(`another process named "${process}" has taken over ${path}`)
  }

  /** Keys are stored as JSON, because SQLite ends a text at a NUL character. */
  function insert(table: string, shard: number, entries: readonly Entry[]): SqlStatement {
    const rows = entries.map(([key, versions]) => [
      JSON.stringify(key),
      versions.length > 0 ? encryption.encrypt(JSON.stringify(versions), [...names, key]) : null,
    ])
    const sql = `REPLACE INTO ${table} SELECT ?1, value ->> 0, value ->> 1 FROM json_each(?2)`
    return statement(sql, shard, JSON.stringify(rows))
  }

  async function write(shard: number, { header, entries }: Stored): Promise<void> {
    const [last = [], ...more] = splitIntoPages(entries, batchSize)
    for (const page of more) await commit(insert('staged', shard, page))
    const unstage = [
      statement('REPLACE INTO entries SELECT * FROM staged WHERE shard = ?1', shard),
      statement('DELETE FROM staged WHERE shard = ?1', shard),
    ]
    await commit(
      ...(more.length > 0 ? unstage : []),
      insert('entries', shard, last),
      statement('DELETE FROM entries INDEXED BY removed WHERE versions IS NULL'),
      statement('REPLACE INTO headers VALUES (?1, ?2)', shard, JSON.stringify(header)),
    )
  }

  /** Also re-encrypts entries that use an older secret. */
  async function loadEntries(shard: number): Promise<readonly Entry[]> {
    const sql =
      'SELECT key, versions FROM entries WHERE shard = ?1 AND key > ?2 ORDER BY key LIMIT 200'
    const entries: Entry[] = []
    const outdated: Entry[] = []
    for (let after: SqlValue | undefined = ''; after !== undefined;) {
      const rows = await queryRows('read', statement(sql, shard, after))
      for (const row of rows) {
        const key = JSON.parse(String(row.key)) as string
        const text = String(row.versions)
        const entry: Entry = [key, JSON.parse(encryption.decrypt(text, [...names, key]))]
        entries.push(entry)
        if (!encryption.isCurrent(text)) outdated.push(entry)
      }
      after = rows.at(-1)?.key
    }
    for (const page of splitIntoPages(outdated, batchSize))
      await commit(insert('entries', shard, page))
    return entries
  }

  async function load(layout: string): Promise<Map<number, Stored>> {
    const takeOver = `INSERT INTO owner VALUES (1, ?1, ?2) ON CONFLICT (id)
      DO UPDATE SET incarnation = iif(layout = ?1, ?2, incarnation) RETURNING layout`
    const [owner] = await queryRows('write', statement(takeOver, layout, incarnation))
    if (owner?.layout !== layout) {
      throw new ConfigurationError(
        `the copies are defined on ${layout}; expected ${owner?.layout}, as in ${path}. Members and copies cannot change`,
      )
    }
    await commit(statement('DELETE FROM staged'))
    const stored = new Map<number, Stored>()
    for (const row of await queryRows('read', statement('SELECT shard, header FROM headers'))) {
      const shard = Number(row.shard)
      stored.set(shard, {
        header: JSON.parse(String(row.header)),
        entries: await loadEntries(shard),
      })
    }
    return stored
  }

  return { load, write, close: () => file.close() }
}
