/**
 * A broadcast reaches the databases one after another. If it gives a referenced value to another row, a sharded row that is copied
 * in between would miss the cascade, or get one that it should not. So rows are copied only between equal referenced values.
 */
import { UnavailableError } from '../../../errors.ts'
import { isSameName, readReferences } from '../../broadcast/references.ts'
import { readShape } from '../../broadcast/rows.ts'
import { readState } from '../../broadcast/state.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import type { Selection } from './row-sql.ts'
import { type Checksum, checksumOfEach, isSameChecksum } from './row-steps.ts'

/** Selects the broadcast tables whose updates cascade. Most schemas have none. */
export function* selectReferencedValues(
  shard: Shard,
  tables: readonly string[],
): Steps<Selection[]> {
  const cascading = (yield* readReferences(shard, tables)).filter(({ onUpdate }) => onUpdate)
  const selections: Selection[] = []
  for (const table of tables.filter((name) =>
    cascading.some(({ parent }) => isSameName(parent, name)),
  )) {
    const { fields } = yield* readShape(shard, table)
    selections.push({ table: shard.dialect.quote(table), fields, where: '1 = 1' })
  }
  return selections
}

/** Keeps broadcasts out of this database until the transaction ends. @throws {UnavailableError} */
export function* requireReferencedValues(
  shard: Shard,
  selections: readonly Selection[],
  expected: readonly Checksum[],
): Steps<void> {
  if (selections.length === 0) return
  yield* readState(shard, true)
  const sums = yield* checksumOfEach(shard.dialect, selections)
  const changed = selections.find((_, at) => !isSameChecksum(sums[at], expected[at]))
  if (changed)
    throw new UnavailableError(
      `the referenced values of ${changed.table} in "${shard.name}" differ from those of the copied rows; a broadcast makes the copies equal`,
    )
}
