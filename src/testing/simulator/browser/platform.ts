/**
 * Runs the simulator in a page or a worker, with the same traces as on Node. It yields to the event loop between events, which
 * keeps the page responsive but is about ten times slower.
 *
 * There is no nondeterminism guard here: use of the real clock or randomness is detected only by a second run of the seed.
 * SQLite is available only if the caller provides it.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { SyncDatabase } from '../../../core/runtime/sqlite/sqlite.ts'
import type { Platform } from '../simulation-context.ts'

export interface BrowserPlatformOptions {
  /** Opens an empty in-memory database. Without it, simulations that use SQL fail with an error. */
  readonly openDatabase?: () => SyncDatabase
}

/** The globals of a page or worker that Node's types do not declare. */
interface BrowserGlobal {
  addEventListener(name: string, listener: (event: UncaughtEvent) => void): void
  removeEventListener(name: string, listener: (event: UncaughtEvent) => void): void
}
interface UncaughtEvent {
  readonly reason?: unknown
  readonly error?: unknown
  preventDefault(): void
}

/** The platform for `simulateOn` in a browser. Seeds give the same traces as on Node. */
export function browserPlatform(options: BrowserPlatformOptions = {}): Platform {
  const { openDatabase = throwNoSqlite } = options
  return {
    openDatabase,
    drive: (step, unhandled) =>
      new Promise((resolve, reject) => {
        const onUncaught = (event: UncaughtEvent): void => {
          event.preventDefault()
          unhandled(event.reason ?? event.error)
        }
        const page = globalThis as unknown as BrowserGlobal
        page.addEventListener('unhandledrejection', onUncaught)
        page.addEventListener('error', onUncaught)
        const { port1: receiver, port2: sender } = new MessageChannel()
        const finish = (settle: () => void): void => {
          page.removeEventListener('unhandledrejection', onUncaught)
          page.removeEventListener('error', onUncaught)
          receiver.close()
          settle()
        }
        // Each step takes two tasks, because the browser reports unhandled rejections in a later task.
        let settled = true
        ;(receiver as unknown as { onmessage: () => void }).onmessage = () => {
          settled = !settled
          if (!settled) return void sender.postMessage(undefined)
          try {
            if (step()) sender.postMessage(undefined)
            else finish(resolve)
          } catch (error) {
            finish(() => reject(error))
          }
        }
        sender.postMessage(undefined)
      }),
  }
}

function throwNoSqlite(): SyncDatabase {
  throw new ConfigurationError(
    'this page has no SQLite: give browserPlatform({ openDatabase }), or leave SQL to Node',
  )
}
