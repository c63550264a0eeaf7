/**
 * Reads what `holdfast move` has stored about a namespace on MariaDB or MySQL.
 */
import { ConfigurationError } from '../../../errors.ts'
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import { scopeOf } from '../../shared/names.ts'
import { errnoOf } from './errors.ts'

/** The table is missing, or not yet readable. The first call of a store creates it, or reports what is missing. */
const unreadableCodes: readonly unknown[] = [1146, 1142, 1046]

export async function readMoveMarker(
  database: DatabaseStore,
  { namespace, ports }: DriverContext,
): Promise<string | undefined> {
  if (ports?.every((port) => ['database', 'cache'].includes(port))) return undefined
  const text = `select value from holdfast_record where space = ? and name = 'move'`
  try {
    const [row] = (await database.run({ text, values: [scopeOf(namespace, '')] })).rows
    return row && String(row.value)
  } catch (error) {
    if (unreadableCodes.includes(errnoOf(error))) return undefined
    throw error
  }
}

/**
 * Checks the marker for a node that opened its stores while the server was down, and so could not read it.
 * @throws {ConfigurationError}
 */
export async function requireNotMoved(
  database: DatabaseStore,
  context: DriverContext,
): Promise<void> {
  const text = await readMoveMarker(database, context)
  if (text === undefined) return
  const { movedError, parseMark } = await import('../../../ports/transfer/move-mark.ts')
  for (const [port, marker] of Object.entries(parseMark(text).ports)) {
    if (context.ports?.some((name) => name === port) === false) continue
    const refusal = movedError(context.namespace, port, marker)
    if (refusal) throw refusal
    if (
      marker.offset !== undefined ||
      (marker.additionsUntilMs ?? 0) > context.runtime.clock.wallMs()
    ) {
      throw new ConfigurationError(
        `the ${port} of "${context.namespace}" were moved here, which this process could not read while the server was down; restart it`,
      )
    }
  }
}
