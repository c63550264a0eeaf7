/** Drops the tables and views that other databases than the default one needed only to repeat the history. */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { textLiteral } from '../../database/literals.ts'
import type { Shard } from '../../database/shard.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import {
  ask,
  type ConnectedShard,
  typedError,
  withConnections,
  withSpareConnections,
} from '../connections.ts'
import { readRecord, type Step, writeRecord } from '../journal.ts'
import { withStepSettings } from '../settings.ts'
import { hasRows, isShared, type Relation, readRelations, withoutTable, wordsIn } from './state.ts'

export const usesShardedTable = (set: ShardSet, { definition }: Relation): boolean =>
  wordsIn(definition).some((word) => set.tables.has(word))

/** Without CASCADE, which would also drop a policy or a foreign key of a sharded table. What such an object needs stays. */
const postgresDropBlock = (shard: Shard, relations: readonly Relation[]): string => `
  DECLARE names text[] := ARRAY[${relations.map(({ name }) => textLiteral(shard.dialect, name))}]; found record; has_dropped boolean := true;
  BEGIN
    FOR found IN SELECT conrelid::regclass AS id, conname FROM pg_constraint JOIN pg_class c ON c.oid = conrelid
      WHERE contype = 'f' AND conparentid = 0 AND relname = ANY (names) AND pg_table_is_visible(c.oid)
    LOOP EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I', found.id, found.conname); END LOOP;
    WHILE has_dropped LOOP
      has_dropped := false;
      FOR found IN SELECT relname, CASE relkind WHEN 'v' THEN 'VIEW' WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'TABLE' END AS kind
        FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm') AND relname = ANY (names) AND pg_table_is_visible(oid)
      LOOP BEGIN
        EXECUTE format('DROP %s IF EXISTS %I', found.kind, found.relname); has_dropped := true;
      EXCEPTION WHEN dependent_objects_still_exist THEN NULL; END; END LOOP;
    END LOOP;
  END`

/**
 * Keeps a table that has rows in one of the targets.
 * @param model whose catalog lists the tables. @returns the statements that it has run.
 */
export async function dropLeftovers(
  set: ShardSet,
  names: readonly string[],
  model: Shard,
  targets: readonly ConnectedShard[],
): Promise<Step[]> {
  const unused = new Set(names)
  for (const shard of targets)
    for (const { name, kind } of await readRelations(shard))
      if (kind === 'TABLE' && unused.has(name) && (await hasRows(shard, name))) unused.delete(name)
  const leftovers = (await readRelations(model)).filter(
    (one) => unused.has(one.name) && !isShared(set, one.name) && !usesShardedTable(set, one),
  )
  if (leftovers.length === 0) return []
  const { dialect } = model
  const steps: Step[] =
    dialect.name === 'postgres'
      ? [{ text: `DO ${textLiteral(dialect, postgresDropBlock(model, leftovers))}` }]
      : leftovers.map(({ kind, name }) => ({
          text: `DROP ${kind} IF EXISTS ${dialect.quote(name)}`,
          settings: [['foreign_key_checks', '0']],
        }))
  for (const shard of targets)
    for (const step of steps) await withStepSettings(shard, step, () => ask(shard, step.text))
  return steps
}

/** The application's role may lack the privilege to drop them. */
export function warnOfLeftovers({ node, name }: ShardSet, error: unknown): void {
  if (outcomeOf(typedError(error)) !== 'invalid') throw error
  node.observer.event('shardTablesLeft', { name, error })
}

/** For the databases that `migrate(sql, { database })` has built. Their history is over once they join the others. */
export async function dropStagedTables(set: ShardSet): Promise<void> {
  for (const [name, spare] of withSpareConnections(set).shards) {
    const names = (await readRecord(spare, 'staged').catch(withoutTable)) ?? []
    if (names.length === 0) continue
    const shards = new Map([...set.shards].filter(([one]) => one === name))
    await withConnections({ ...set, shards }, undefined, async (targets) => {
      await dropLeftovers(set, names, targets[0] as Shard, targets)
      await writeRecord(targets[0] as Shard, 'staged', [])
    }).catch((error: unknown) => warnOfLeftovers(set, error))
  }
}
