/**
 * The simulator's platform on Node. It provides an in-memory SQLite, and drains all microtasks of one event before the next
 * event starts.
 */
import { nodeCryptography } from '../../../core/runtime/nodejs/crypto/cryptography.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { Platform } from '../simulation-context.ts'
import { enterSimulation } from './nondeterminism-guard.ts'

/** How long events run, in real time, before the simulator yields to the event loop. */
const sliceMs = 25
const sliceEvents = 64

// Captured before the nondeterminism guard replaces them.
const { setImmediate: realImmediate } = globalThis
const realNow: () => number = performance.now.bind(performance)

export interface NodePlatformOptions {
  /**
   * Runs one event per turn of the event loop, which uses only documented APIs but is slower. By default, this is only the
   * fallback.
   */
  readonly byTurns?: boolean
}

export function nodePlatform(options: NodePlatformOptions = {}): Platform {
  const byTurns = options.byTurns ?? false
  // A missing SQLite library is not a simulated fault, so it rejects the whole run.
  let sqliteError: unknown
  return {
    elapsedMs: realNow,
    cryptography: nodeCryptography,
    openDatabase() {
      try {
        return getSqlite().open(':memory:')
      } catch (error) {
        sqliteError ??= error
        throw error
      }
    },
    drive: (step, unhandled, current = () => undefined) =>
      new Promise((resolve, reject) => {
        let leave: (() => void) | undefined
        const leaveSimulation = (): void => {
          leave?.()
          leave = undefined
        }
        const turn = (): void => {
          try {
            leave = enterSimulation(unhandled, current)
            const hasMore = !byTurns && canDrainSync() ? runSlice(step, unhandled) : step()
            if (!hasMore || sqliteError !== undefined) leaveSimulation()
            if (sqliteError !== undefined) reject(sqliteError)
            else if (hasMore) scheduleTurn()
            else resolve()
          } catch (error) {
            leaveSimulation()
            reject(error)
          }
        }
        // Node settles all promises between two immediates, and runs no timer or I/O of the host there.
        const scheduleTurn = (): void => {
          realImmediate(turn)
          realImmediate(leaveSimulation)
        }
        scheduleTurn()
      }),
  }
}

let loaded: ReturnType<typeof loadSqlite> | undefined
function getSqlite(): ReturnType<typeof loadSqlite> {
  loaded ??= loadSqlite()
  return loaded
}

/** Runs many events in one turn. Call it from a macrotask, because a microtask cannot drain others. */
function runSlice(step: () => boolean, unhandled: (error: unknown) => void): boolean {
  const untilMs = realNow() + sliceMs
  for (let events = 0; ; events++) {
    if (!step()) return false
    try {
      tickCallback?.()
    } catch (error) {
      unhandled(error)
    }
    if (events % sliceEvents === 0 && realNow() > untilMs) return true
  }
}

const tickCallback: (() => void) | undefined = (
  process as unknown as { readonly _tickCallback?: () => void }
)._tickCallback?.bind(process)

let canDrain: boolean | undefined

/**
 * Checks once, from a macrotask, whether the undocumented `process._tickCallback` drains ticks and microtasks synchronously.
 * If not, each event takes a turn of the event loop, with the same results at half the speed.
 */
function canDrainSync(): boolean {
  if (canDrain !== undefined) return canDrain
  canDrain = false
  if (tickCallback === undefined) return false
  let reached = 0
  process.nextTick(() => {
    Promise.resolve()
      .then(() => process.nextTick(() => reached++))
      .then(() => reached++)
  })
  Promise.resolve().then(() => reached++)
  tickCallback()
  canDrain = reached === 3
  return canDrain
}
