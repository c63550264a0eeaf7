/**
 * When a store is slow or down, each consumer, worker and lease reports it. This picks the reports that a log needs: for each
 * cause, the first failure, one reminder for each round of reminders, and the recovery. Observers still get every event.
 */
import { describeEvent, type EventLevel } from './event-catalogue.ts'
import type { Fields } from './observer.ts'

/** Names and errors can come from data, so the memory is bounded. It starts over when it is full. */
const entriesMax = 1_000
/** Tasks repeat their report every 30 seconds. After a longer silence they have stopped, and a failure is news again. */
const forgetAfterMs = 45_000

interface LoggedFailure {
  readonly atMs: number
  /** The tasks that have reported this cause since, including the one that was logged. */
  readonly tasks: Set<string>
}

export interface SharedOutages {
  /** Whether the event only repeats what another task has reported. An event of the level `error` never does. */
  isDuplicate(name: string, level: EventLevel, fields: Fields): boolean
}

/** The error of a failure that `trackOutage` reports, without the durations in which equal errors differ. */
export function outageCause({ task, failures, error }: Fields): string | undefined {
  if (typeof task !== 'string' || typeof failures !== 'number' || typeof error !== 'string') return
  return error.replace(/\b[\d.]+ m?s\b/g, 'a while')
}

/**
 * @param causeOf failures with the same result are one outage.
 * @param nowMs without a clock, only a recovery or a repeated report ends the suppression.
 */
export function sharedOutages(
  causeOf: typeof outageCause = outageCause,
  nowMs: () => number = () => 0,
): SharedOutages {
  const byCause = new Map<string, LoggedFailure>()
  const byTask = new Map<string, { readonly cause: string; readonly wasLogged: boolean }>()

  function isDuplicateFailure(task: string, cause: string): boolean {
    if (byCause.size >= entriesMax || byTask.size >= entriesMax) {
      byCause.clear()
      byTask.clear()
    }
    const logged = byCause.get(cause)
    const isDuplicate =
      logged !== undefined && !logged.tasks.has(task) && nowMs() - logged.atMs < forgetAfterMs
    if (isDuplicate) logged.tasks.add(task)
    else byCause.set(cause, { atMs: nowMs(), tasks: new Set([task]) })
    byTask.set(task, { cause, wasLogged: !isDuplicate || byTask.get(task)?.wasLogged === true })
    return isDuplicate
  }

  function isDuplicateRecovery(task: string): boolean {
    const failure = byTask.get(task)
    if (failure === undefined) return false
    byTask.delete(task)
    let isFirst = false
    // An outage can have several causes in turn, such as a timeout and then a refused connection.
    for (const [cause, { tasks }] of byCause) {
      if (cause === failure.cause || tasks.has(task)) isFirst = byCause.delete(cause)
    }
    return !isFirst && !failure.wasLogged
  }

  return {
    isDuplicate(name, level, fields) {
      const { task } = fields
      if (typeof task !== 'string') return false
      if (describeEvent(name)?.isRecovery) return isDuplicateRecovery(task)
      const cause = level === 'warn' ? causeOf(fields) : undefined
      return cause !== undefined && isDuplicateFailure(task, cause)
    },
  }
}
