/**
 * A reserved connection of the user's pool, used by one caller at a time. Health checks that wait behind a busy pool
 * would take a loaded server for a dead one.
 */
import { ClosedError, InvalidArgumentError } from '../../errors.ts'
import { requireOneOf, shownValue } from '../../ports/arguments.ts'
import type { Database, DatabaseSession, SqlDialect } from '../../ports/transaction.ts'
import { timeoutExecutor } from '../../resilience/timeout.ts'
import type { Runtime } from '../../runtime/runtime.ts'

export type Ask = DatabaseSession<unknown>['ask']

export interface ReservedConnection {
  /** All statements of the work run on one connection. A failure or a timeout closes it, and the next use opens another. */
  use<Result>(timeoutMs: number, work: (ask: Ask) => Promise<Result>): Promise<Result>
  close(): void
}

export function reservedConnection(
  runtime: Runtime,
  database: Pick<Database<unknown>, 'session'>,
): ReservedConnection {
  let session: DatabaseSession<unknown> | undefined
  /** A caller that times out leaves the queue, so an unresponsive server costs only one connection attempt. */
  const line = new Set<() => Promise<void>>()
  let isBusy = false
  let isInUse = false
  let isClosed = false

  function release(isClean: boolean): void {
    session?.release(isClean)
    session = undefined
  }

  async function serve(): Promise<void> {
    for (const start of line) {
      line.delete(start)
      await start()
    }
    isBusy = false
  }

  async function connected(): Promise<Ask> {
    if (!isClosed) session ??= await database.session()
    if (session !== undefined && !isClosed) return session.ask
    release(true)
    throw new ClosedError('the connection was closed')
  }

  function use<Result>(timeoutMs: number, work: (ask: Ask) => Promise<Result>): Promise<Result> {
    let isOver = false
    let start = async (): Promise<void> => {}
    const answer: Promise<Result> = timeoutExecutor(runtime, { timeoutMs }).execute(
      () =>
        new Promise((resolve, reject) => {
          start = async () => {
            const ask = await connected().catch(reject)
            if (!ask || isOver) return
            isInUse = true
            work(ask).then((result) => {
              if (!isOver) isInUse = false
              resolve(result)
            }, reject)
            await answer.catch(() => release(false))
          }
        }),
    )
    line.add(start)
    if (!isBusy) {
      isBusy = true
      runtime.tasks.spawn('reserved-connection', serve)
    }
    return answer.finally(() => {
      isOver = true
      line.delete(start)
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
  requireOneOf(`dialect of ${subject}`, database.dialect, dialects)
}
