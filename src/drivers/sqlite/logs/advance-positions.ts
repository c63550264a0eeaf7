/**
 * Renumbers the entries of a namespace's logs after a restore, from the file's clock on. A gap in the numbers would look
 * like removed entries, so the retained entries and the checkpoints of their groups move along.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import type { SqlFile } from '../../../core/runtime/sql.ts'
import { advanceCounter, createDueClock, now } from '../due-clock.ts'

function movesTo(timeMs: string, isChosen: string): readonly string[] {
  const floor = `1024 * ${timeMs}`
  // The new numbers of such a partition lie above all its old ones, so no key collides.
  const isMoved = `p.last < ${floor} AND ${isChosen}`
  const offset = `${floor} - p.before_first`
  return [
    `UPDATE holdfast_log_claim AS c SET position = c.position + ${offset}
    FROM holdfast_log_group g JOIN holdfast_log_partition p ON p.log = g.log
    WHERE g.id = c.group_id AND p.partition = c.partition AND ${isMoved}`,
    `UPDATE holdfast_log_entry AS e SET number = e.number + ${offset}
    FROM holdfast_log_partition p WHERE p.log = e.log AND p.partition = e.partition AND ${isMoved}`,
    `UPDATE holdfast_log_partition AS p SET last = p.last + ${offset}, before_first = ${floor} WHERE ${isMoved}`,
  ]
}

/** The statements for all namespaces of a file that no process has open. */
export const advanceAllPositions = (nowMs: number): readonly string[] =>
  movesTo(`max(${now}, ${Math.floor(nowMs)})`, 'true')

export async function advancePositions(
  file: SqlFile,
  clock: Clock,
  namespace: string,
): Promise<void> {
  const moves = movesTo(now, 'p.log IN (SELECT id FROM holdfast_log WHERE namespace = ?1)')
  const statements = moves.map((sql) => ({ sql, parameters: [namespace] }))
  await file.run({
    statements: [advanceCounter(createDueClock(clock)()), ...statements],
    durability: 'full',
  })
}
