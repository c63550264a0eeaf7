/**
 * Runs the simulator in a page or a worker, with the same traces as on Node. It yields to the event loop between events, which
 * keeps the page responsive but is about ten times slower.
 *
 * There is no nondeterminism guard here: use of the real clock or randomness is detected only by a second run of the seed.
 * SQLite is available only if the caller provides it.
 */
import { ConfigurationError } from '../../../errors.ts'
import type { SyncDatabase } from '../../../runtime/sqlite/sqlite.ts'
import type { Platform } from '../core.ts'

export interface BrowserPlatformOptions {
  /** Opens an empty in-memory database. Without it, simulations that use SQL fail with an error. */
  readonly openDatabase?: () => SyncDatabase
}

/** The globals of a page or worker that Node's types do not declare. */
interface Page {
  addEventListener(name: string, listener: (event: Complaint) => void): void
  removeEventListener(name: string, listener: (event: Complaint) => void): void
}
interface Complaint {
  readonly reason?: unknown
  readonly error?: unknown
  preventDefault(): void
}

/** The platform for `simulateOn` in a browser. Seeds give the same traces as on Node. */
export function browserPlatform(options: BrowserPlatformOptions = {}): Platform {
  const { openDatabase = refuse } = options
  return {
    openDatabase,
    drive: (step, unhandled) =>
      new Promise((resolve, reject) => {
        const complained = (event: Complaint): void => {
          event.preventDefault()
          unhandled(event.reason ?? event.error)
        }
        const page = globalThis as unknown as Page
        page.addEventListener('unhandledrejection', complained)
        page.addEventListener('error', complained)
        const { port1: near, port2: far } = new MessageChannel()
        const leave = (settle: () => void): void => {
          page.removeEventListener('unhandledrejection', complained)
          page.removeEventListener('error', complained)
          near.close()
          settle()
        }
        // Each step takes two tasks, because the browser reports unhandled rejections in a later task.
        let settled = true
        ;(near as unknown as { onmessage: () => void }).onmessage = () => {
          settled = !settled
          if (!settled) return void far.postMessage(undefined)
          try {
            if (step()) far.postMessage(undefined)
            else leave(resolve)
          } catch (error) {
            leave(() => reject(error))
          }
        }
        far.postMessage(undefined)
      }),
  }
}

function refuse(): SyncDatabase {
  throw new ConfigurationError(
    'this page has no SQLite: give browserPlatform({ openDatabase }), or leave SQL to Node',
  )
}
