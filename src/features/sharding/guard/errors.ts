/**
 * What the guard's triggers report, and the error that the user gets for it. MySQL limits a report to 128 characters.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'

const remedies = {
  'a row of another shard key':
    'write each row in a transaction of its own key, and name the key in the WHERE of an UPDATE or DELETE',
  'a changed shard key': 'delete the row, and insert it under the new key',
  'a row of another table shard':
    'take the table of each row from shard(key).table(name, tableKey), and never change a table key',
  'a reference to another shard key':
    'a foreign key between sharded tables must link rows of one key; to link others, drop it with migrate(), or drop it and restart',
  'an insert by broadcast()': 'write a sharded table in shard(key).transaction()',
  'an update or deletion by broadcast()':
    'it would reach only one database, so change sharded rows beforehand, by their keys or with each()',
  'a repeated trigger':
    'a trigger gives a broadcast row other values in each database, and correcting them would fire the triggers of that row again; set those values in the statement',
  'a write outside broadcast()': 'change a broadcast table only in broadcast()',
}

export type Violation = keyof typeof remedies

export const reportOf = (violation: Violation, table: string): string =>
  `the shard guard refused ${violation} in ${table}`

export const violationError = (violation: Violation, table: string, cause?: unknown): Error =>
  new InvalidArgumentError(`${reportOf(violation, table)}; ${remedies[violation]}`, {
    cause,
    details: { table },
  })

const causesMax = 5

/** Translates the error of a guard's trigger, also if an ORM has wrapped it. Returns any other error as it is. */
export function guardError(error: unknown): unknown {
  let inner = error
  try {
    for (let depth = 0; depth < causesMax && inner instanceof Error; depth++) {
      const [, violation = '', table = ''] =
        /the shard guard refused (.{1,40}) in (\w+)$/.exec(inner.message) ?? []
      if (Object.hasOwn(remedies, violation))
        return violationError(violation as Violation, table, error)
      inner = inner.cause
    }
  } catch {
    // No client throws a value that cannot be read, so it is the work's own.
  }
  return error
}
