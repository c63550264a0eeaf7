/**
 * Copies of one version differ after a write that bypassed Holdfast, or after DDL that computed other values in each database. The
 * next copy undoes that, but must not cascade into sharded rows, because nobody has deleted what they refer to.
 */
import { ConfigurationError } from '../../../errors.ts'
import type { Shard } from '../shard.ts'
import type { ShardSet } from '../shard-map.ts'
import {
  findDependent,
  hasMatch,
  isSameName,
  readReferences,
  referringConditions,
} from './foreign-keys.ts'
import type { Snapshot } from './replication.ts'
import { hasSameRows, type TableCopy } from './rows.ts'

/**
 * @param before the tables of the source before the statements.
 * @param altered tables in which DDL may have changed values, so that only other keys are worth a warning.
 * @throws {ConfigurationError}
 */
export function checkDrift(
  set: ShardSet,
  source: Shard,
  before: readonly TableCopy[],
  altered: readonly string[] = [],
): NonNullable<Snapshot['inspect']> {
  return function* (target, present, wanted) {
    const { table } = present
    const expected = before.find((copy) => copy.table === table)
    if (expected === undefined || hasSameRows(present, expected)) return
    const strays = [...present.rows.keys()].filter(
      (id) => !expected.rows.has(id) && !wanted.rows.has(id),
    )
    const references = yield* readReferences(target, [...set.broadcast, table])
    for (const reference of references.filter(({ parent }) => isSameName(parent, table))) {
      const others = references.filter(({ parent }) => !isSameName(parent, table))
      const dependent = findDependent(set, [reference, ...others], table, 'onDelete')
      if (dependent === undefined) continue
      if (
        !(yield* hasMatch(target, reference.child, referringConditions(target, reference, strays)))
      )
        continue
      throw new ConfigurationError(
        `the broadcast table ${table} has primary keys in "${target.name}" that "${source.name}" lacks, and deleting them would cascade to ${dependent}; broadcast those rows, or make the copies equal with each(). Fill a new key column before you make it the primary key`,
      )
    }
    if (strays.length === 0 && altered.includes(table)) return
    set.node.observer.event('shardCopyDiffered', {
      name: set.name,
      table,
      database: target.name,
      source: source.name,
    })
  }
}
