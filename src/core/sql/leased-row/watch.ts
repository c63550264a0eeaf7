/**
 * Looks from a second connection for the blocker of a statement. A statement that returns soon costs only a timer.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import type { SecondConnection } from './connections.ts'
import { RowWait } from './row-wait.ts'
import type { LeasedRow, WaitContext } from './types.ts'

const firstLookMs = 300
const connectMs = 1_000
export const unknownBlocker = 'another transaction'

/** The waits of a node take turns, so that they open one connection at a time. */
const turns = new WeakMap<WaitContext, Promise<unknown>>()

/** @param inspect resolves to whether the blocker is about to end. */
export function watchStatement<Result, Session>(
  row: LeasedRow,
  statement: Promise<Result>,
  connections: () => Promise<readonly SecondConnection<Session>[]>,
  inspect: (session: Session, wait: RowWait, isWaiting: () => boolean) => Promise<boolean>,
): Promise<Result> {
  const { context } = row.holder
  const { timers } = context.runtime
  const pause = (ms: number): Promise<void> =>
    new Promise((resolve) => timers.schedule(ms, resolve, { background: true }))
  let isWaiting = true
  let isEnding = false

  async function look(wait: RowWait): Promise<void> {
    if (!isWaiting) return
    let hasConnected = false
    const reportFailure = (reason: string): void => {
      if (!isWaiting) return
      const remedy = `to end a former holder's session, Holdfast needs a second connection (${reason}); give the node this database as its \`database\``
      wait.reportIfLong(unknownBlocker, remedy)
    }
    try {
      for (const connect of await connections()) {
        const done = connect(async (session) => {
          hasConnected = true
          if (isWaiting) isEnding = await inspect(session, wait, () => isWaiting)
        }).catch((error: unknown) => reportFailure(errorMessage(error)))
        await Promise.race([done, pause(connectMs)])
        if (hasConnected) return
      }
      reportFailure('none is available')
    } catch (error) {
      reportFailure(errorMessage(error))
    }
  }

  async function watch(): Promise<void> {
    const wait = new RowWait(row, firstLookMs)
    while (isWaiting) {
      const turn = Promise.resolve(turns.get(context)).then(() => look(wait))
      turns.set(context, turn)
      await turn
      if (!isEnding) await pause(Math.min(wait.waitedMs / 4, 5_000))
      isEnding = false
    }
  }

  const timer = timers.schedule(firstLookMs, () => void watch(), { background: true })
  return statement.finally(() => {
    isWaiting = false
    timer.cancel()
  })
}
