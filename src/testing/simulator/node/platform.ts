/**
 * What the simulator needs of Node: a SQLite in memory, and the certainty that after one event every
 * promise that can settle has settled before the next event begins.
 */
import { nodeCryptography } from '../../../runtime/nodejs/crypto/cryptography.ts'
import { loadSqlite } from '../../../runtime/nodejs/sqlite/sqlite-library.ts'
import type { Platform } from '../core.ts'
import { enterWorld } from './nondeterminism-guard.ts'

/** A slice of events between two turns of the real event loop, in real milliseconds. */
const sliceMs = 25
const sliceEvents = 64

// Taken before any tripwire is set.
const { setImmediate: realImmediate } = globalThis
const realNow: () => number = performance.now.bind(performance)

export interface NodePlatformOptions {
  /** Uses documented means only, at a fraction of the speed. Default: only where nothing else works. */
  readonly byTurns?: boolean
}

export function nodePlatform(options: NodePlatformOptions = {}): Platform {
  const byTurns = options.byTurns ?? false
  // A machine without SQLite is not a misfortune of the world, but a run that cannot be.
  let missing: unknown
  return {
    elapsedMs: realNow,
    cryptography: nodeCryptography,
    openDatabase() {
      try {
        return library().open(':memory:')
      } catch (error) {
        missing ??= error
        throw error
      }
    },
    drive: (step, unhandled, current = () => undefined) =>
      new Promise((resolve, reject) => {
        let leave: (() => void) | undefined
        const leaveWorld = (): void => {
          leave?.()
          leave = undefined
        }
        const turn = (): void => {
          try {
            leave = enterWorld(unhandled, current)
            const more = !byTurns && drainsInPlace() ? sliceInPlace(step, unhandled) : step()
            if (!more || missing !== undefined) leaveWorld()
            if (missing !== undefined) reject(missing)
            else if (more) scheduleTurn()
            else resolve()
          } catch (error) {
            leaveWorld()
            reject(error)
          }
        }
        // Node settles all promises between two immediates, and runs no timer or I/O of the host there.
        const scheduleTurn = (): void => {
          realImmediate(turn)
          realImmediate(leaveWorld)
        }
        scheduleTurn()
      }),
  }
}

let loaded: ReturnType<typeof loadSqlite> | undefined
function library(): ReturnType<typeof loadSqlite> {
  loaded ??= loadSqlite()
  return loaded
}

/** Many events per turn. Must be called from a macrotask: inside a microtask nothing would drain. */
function sliceInPlace(step: () => boolean, unhandled: (error: unknown) => void): boolean {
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

let inPlace: boolean | undefined

/**
 * Does the undocumented `process._tickCallback` still drain ticks and promises at once? Asked in a
 * macrotask, once. If not, worlds run by turns: the same seeds, the same results, half the speed.
 */
function drainsInPlace(): boolean {
  if (inPlace !== undefined) return inPlace
  inPlace = false
  if (tickCallback === undefined) return false
  let reached = 0
  process.nextTick(() => {
    Promise.resolve()
      .then(() => process.nextTick(() => reached++))
      .then(() => reached++)
  })
  Promise.resolve().then(() => reached++)
  tickCallback()
  inPlace = reached === 3
  return inPlace
}
