/**
 * Keeps a node on a SQL server from writing to a store that `holdfast move` has copied. Before its first statement, a connection
 * takes a session lock of the namespace, and then reads the move mark. A move writes the mark, and then looks for these locks. So
 * one of the two sees the other, even if the node has no connection during the move.
 *
 * Only the connections of a pool that the driver has opened take the lock. On the user's pool it would outlast the node. A move cannot
 * see the others, so every node reads the mark again when its last reading is old, and a move waits for that long.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { Clock } from '../../../core/runtime/clock.ts'

/** The other ports stay usable during and after a move. */
export const servesMovablePorts = ({ ports }: DriverContext): boolean =>
  ports?.some((port) => !['database', 'cache', 'search'].includes(port)) ?? false

/** How long a node relies on a reading of the mark. A move of any later release waits for at least this long. */
export const markValidMs: number = 30_000

export interface MarkReadings {
  isOld(): boolean
  /** Calls `read` if this connection is new, or the last reading is old. */
  renew(connection: object, read: () => Promise<void>): Promise<void> | undefined
}

/** Uses the wall clock, which also runs while the machine sleeps. */
export function trackMarkReadings(clock: Clock): MarkReadings {
  const checked = new WeakSet<object>()
  let readAtMs = clock.wallMs()
  const isOld = (): boolean => Math.abs(clock.wallMs() - readAtMs) > markValidMs
  return {
    isOld,
    renew(connection, read) {
      if (checked.has(connection) && !isOld()) return undefined
      const startMs = clock.wallMs()
      return read().then(() => {
        checked.add(connection)
        readAtMs = startMs
      })
    },
  }
}

/**
 * @param known the mark with which the node has opened its stores.
 * @throws {ConfigurationError} a port of the node has moved since.
 */
export async function requireNotMoved(
  { namespace, ports, runtime }: DriverContext,
  known: string | undefined,
  current: string | undefined,
): Promise<void> {
  if (current === known) return
  const { markOf, movablePorts, movedError, parseMark } = await import(
    '../../../core/ports/transfer/move-mark.ts'
  )
  for (const port of movablePorts) {
    const [before, mark] = [known, current].map((text) => markOf(parseMark(text), port))
    if (mark === undefined || ports?.includes(port) === false) continue
    // The node has refused this port from its start, and may use the others.
    if (before !== undefined && movedError(namespace, port, before)) continue
    const refusal = movedError(namespace, port, mark)
    if (refusal) throw refusal
    const knownUntilMs = Math.max(before?.additionsUntilMs ?? 0, runtime.clock.wallMs())
    if (mark.offset !== before?.offset || (mark.additionsUntilMs ?? 0) > knownUntilMs) {
      throw new ConfigurationError(
        `the ${port} of "${namespace}" were moved here, which this process could not read when it started; restart it`,
      )
    }
  }
}
