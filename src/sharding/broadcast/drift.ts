/**
 * Copies of one version differ after a write that bypassed Holdfast, or after DDL that computed other values in each database. The
 * next copy undoes that, but must not cascade into sharded rows, because nobody has deleted what they refer to.
 */
import { ConfigurationError } from '../../errors.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { getShard, type ShardSet } from '../map/shard-map.ts'
import {
  findDependent,
  hasMatch,
  isSameName,
  type Reference,
  readReferences,
  referringConditions,
} from './foreign-keys.ts'
import { findSource, readSnapshot, type Snapshot } from './replication.ts'
import { hasSameRows, type TableCopy, withSettings } from './rows.ts'

/** ON UPDATE CASCADE would keep each row with its parent. @throws {ConfigurationError} */
function* requireKeptReferences(
  target: Shard,
  reference: Reference,
  present: TableCopy,
  atSource: readonly TableCopy[],
): Steps<void> {
  const { child, parentColumns, onUpdate } = reference
  if (onUpdate === undefined || onUpdate === 'CASCADE') return
  const referred = ({ rows, fields }: TableCopy, id: string): string =>
    String(
      rows
        .get(id)
        ?.filter((_, at) => parentColumns.some((name) => isSameName(name, fields[at]?.name))),
    )
  const ids = [...present.rows.keys()].filter((id) =>
    atSource.every((copy) => copy.rows.has(id) && referred(copy, id) !== referred(present, id)),
  )
  if (!(yield* hasMatch(target, child, referringConditions(target, reference, ids)))) return
  throw new ConfigurationError(
    `the broadcast table ${present.table} has other values of ${parentColumns} in "${target.name}", and replacing them would cascade to ${child}; make the copies equal with each()`,
  )
}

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
      yield* requireKeptReferences(target, reference, present, [expected, wanted])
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

/** Call it before a change of the members or tables, whose copy would undo the drift. @throws {ConfigurationError} */
export async function requireHarmlessDrift(set: ShardSet): Promise<void> {
  const source = set.broadcast.length > 0 ? (await findSource(set))?.shard : undefined
  const latest = await source?.read(withSettings(source, readSnapshot(set, source)))
  if (source === undefined || latest === undefined) return
  const { state, copies } = latest
  const inspect = checkDrift(set, source, copies)
  function* compare(target: Shard): Steps<void> {
    const own = yield* readSnapshot(set, target)
    for (const present of own?.state.version === state.version ? own.copies : []) {
      const wanted = copies.find(({ table }) => table === present.table)
      if (wanted) yield* inspect(target, present, wanted)
    }
  }
  for (const target of state.members.map((name) => getShard(set, name)))
    if (target !== source) await target.read(withSettings(target, compare(target)))
}
