/** Writes to broadcast tables in a migration. The copies change in the same transactions, because later statements refer to them. */
import { requireSafeCascades, watchChanges } from '../broadcast/cascades.ts'
import { readCopy, type TableCopy, withSettings, writeCopies } from '../broadcast/rows.ts'
import { readState, writeState } from '../broadcast/state.ts'
import type { Dialect } from '../dialects.ts'
import { runSteps, type Steps } from '../shard.ts'
import { ask, type ConnectedShard } from './connections.ts'
import type { Draft } from './draft.ts'
import { existingTables } from './schema.ts'

/** Undoes the steps, with the settings that they need on Postgres, and returns the writes that succeeded. */
async function dryRun<Result>(shard: ConnectedShard, steps: Steps<Result>) {
  const writes: string[] = []
  const run: Dialect['run'] = async (_, statement) => {
    const result = await shard.run(statement)
    if (/^(INSERT|UPDATE|DELETE)/.test(statement.text)) writes.push(statement.text)
    return result
  }
  await ask(shard, 'SAVEPOINT holdfast_copy')
  const result = await runSteps(
    { ...shard.dialect, run },
    undefined,
    shard.dialect.name === 'postgres' ? withSettings(shard, steps) : steps,
  )
  await ask(shard, 'ROLLBACK TO SAVEPOINT holdfast_copy')
  await ask(shard, 'RELEASE SAVEPOINT holdfast_copy')
  return { result, writes }
}

async function hasRows(shards: readonly ConnectedShard[], table: string): Promise<boolean> {
  const samples = await Promise.all(
    shards.map((shard) => ask(shard, `SELECT 1 FROM ${shard.dialect.quote(table)} LIMIT 1`)),
  )
  return samples.flat().length > 0
}

/** An empty table may get its primary key later. */
async function readFilledTables(
  { holders }: Draft,
  source: ConnectedShard,
  tables: readonly string[],
  rowsMax?: number,
): Promise<TableCopy[]> {
  const copies: TableCopy[] = []
  for (const table of tables)
    if (await hasRows(holders, table))
      copies.push((await dryRun(source, readCopy(source, table, rowsMax))).result)
  return copies
}

export async function writeBroadcast<Result>(
  draft: Draft,
  work: (source: ConnectedShard) => Promise<Result>,
): Promise<Result> {
  const { set, holders } = draft
  const first = holders[0] as ConnectedShard
  const known = await first.read(readState(first))
  const source = holders.find(({ name }) => name === known?.source) ?? first
  // The lock excludes broadcast(), and with the new version any process repairs a copy that differs after a crash.
  const state = await source.read(readState(source, true))
  if (state) await source.run(writeState(source, { ...state, version: state.version + 1 }))
  const existing = (await existingTables(set, source)).filter((table) =>
    set.broadcast.includes(table),
  )
  const tables: string[] = []
  // Until a table is adopted, its rows may be in another database alone.
  for (const table of existing)
    if (
      state?.tables.includes(table) ||
      (await hasRows([source], table)) ||
      !(await hasRows(holders, table))
    )
      tables.push(table)
  const before = await readFilledTables(draft, source, tables)
  const listChanges = await source.read(watchChanges(set, source, before))
  const result = await work(source)
  const copies = await readFilledTables(draft, source, tables, set.rowsMax)
  const changes = await source.read(listChanges(copies))
  await source.read(requireSafeCascades(set, source, changes))
  function* write(target: ConnectedShard): Steps<void> {
    yield* writeCopies(target, copies)
    yield* requireSafeCascades(set, target, changes)
  }
  for (const target of holders.filter((shard) => shard !== source))
    for (const text of (await dryRun(target, write(target))).writes)
      await draft.sender(target)({ text, values: [] })
  return result
}
