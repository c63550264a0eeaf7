/**
 * A reserved connection of the user's pool, used by one caller at a time. Health checks that wait behind a busy pool
 * would take a loaded server for a dead one.
 */
import { ClosedError, InvalidArgumentError } from '../../errors/errors.ts'
import { requireOneOf, shownValue } from '../../options/arguments.ts'
import type { Database, DatabaseSession, SqlDialect } from '../../ports/transaction.ts'
import { timeoutExecutor } from '../../resilience/timeout.ts'
import type { Runtime } from '../../runtime/runtime.ts'

export type RunQuery = DatabaseSession<unknown>['ask']

export interface ReservedConnection {
  /** All statements of the work run on one connection. A failure or a timeout closes it, and the next use opens another. */
  use<Result>(timeoutMs: number, work: (query: RunQuery) => Promise<Result>): Promise<Result>
  close(): void
}

export function reserveConnection(
  runtime: Runtime,
  database: Pick<Database<unknown>, 'session'>,
): ReservedConnection {
  let session: DatabaseSession<unknown> | undefined
  /** A caller that times out leaves the queue, so an unresponsive server costs only one connection attempt. */
  const waitQueue = new Set<() => Promise<void>>()
  /** `serve` is running. */
  let isBusy = false
  /** Work has begun on the session and has not succeeded in time, so the session must not go back to the pool. */
  let isInUse = false
  let isClosed = false

  function release(isClean: boolean): void {
    session?.release(isClean)
    session = undefined
  }

  async function serve(): Promise<void> {
    for (const start of waitQueue) {
      waitQueue.delete(start)
      await start()
    }
    isBusy = false
  }

  async function connect(): Promise<RunQuery> {
    if (!isClosed) session ??= await database.session()
    if (session !== undefined && !isClosed) return session.ask
    release(true)
    throw new ClosedError('the connection was closed')
  }

  function use<Result>(
    timeoutMs: number,
    work: (query: RunQuery) => Promise<Result>,
  ): Promise<Result> {
    let isSettled = false
    /**
     * Runs the work when its turn has come. It resolves when the caller has a result or has timed out, and the next may start.
     */
    let start = async (): Promise<void> => {}
    const pending: Promise<Result> = timeoutExecutor(runtime, { timeoutMs }).execute(
      () =>
        new Promise((resolve, reject) => {
          start = async () => {
            const query = await connect().catch(reject)
            if (!query || isSettled) return
            isInUse = true
            work(query).then((result) => {
              if (!isSettled) isInUse = false
              resolve(result)
            }, reject)
            await pending.catch(() => release(false))
          }
        }),
    )
    waitQueue.add(start)
    if (!isBusy) {
      isBusy = true
      runtime.tasks.spawn('reserved-connection', serve)
    }
    return pending.finally(() => {
      isSettled = true
      waitQueue.delete(start)
    })
  }

  return {
    use,
    close() {
      isClosed = true
      release(!isInUse)
    },
  }
}

/** @throws {InvalidArgumentError} */
export function requireServer(
  subject: string,
  database: Database<unknown>,
  dialects: readonly SqlDialect[],
): void {
  if (typeof database?.session !== 'function') {
    throw new InvalidArgumentError(
      `${subject} is ${shownValue(database)}; expected a database, such as postgres(pool)`,
    )
  }
  if ('runAlone' in database || 'tables' in database) {
    const remedy =
      'tables' in database
        ? 'To give shards replicas, list a readWriteSplit in their databases'
        : 'Give the ORM the pool() of the shards or of the read-write split'
    throw new InvalidArgumentError(
      `${subject} lends no connections; expected a database, such as postgres(pool). ${remedy}`,
    )
  }
  requireOneOf(`dialect of ${subject}`, database.dialect, dialects)
}
