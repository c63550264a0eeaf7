/**
 * Parked transactions, and the requests that operators send to them. One that goes on trying stays parked during its
 * attempts, and has an owner only then.
 */
import { StoreBusyError } from '../../../core/errors/errors.ts'
import { decisionSpace } from '../../../core/primitives/decision/conditional-write.ts'
import { decodeDocument } from '../../../core/primitives/decision/decision-document.ts'
import type {
  DecisionRunner,
  DecisionRunnerOptions,
} from '../../../core/primitives/decision/decision-runner.ts'
import { listParked } from '../../../core/primitives/decision/parked-decisions.ts'
import {
  type IndexBatch,
  indexSpace,
  seriesOf,
} from '../../../core/primitives/decision/status-index/format.ts'
import type { Decision, Decisions } from '../../../core/primitives/decision/types.ts'
import { createDeadline } from '../../../core/runtime/lifecycle/deadlines.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export const parkedRetryMsDefault = 300_000
const attemptWaitMs = 60_000
const pollMs = 50

/** Stores an operator's request, as `Decisions.request` does. Only the owner acts on it, so the state keeps a single writer. */
export async function storeRequest(
  log: Decisions,
  runner: DecisionRunner,
  ...request: Parameters<Decisions['request']>
): ReturnType<Decisions['request']> {
  const [key] = request
  const result = await log.request(...request)
  if (result !== 'stored') return result
  // The owner sees the request at its next write or heartbeat. If the owner is this process, trigger one now.
  const ownership = runner.owned(key)
  await ownership?.extend().catch(() => {}) // the request is stored, and the heartbeat reports an outage
  return result
}

/**
 * Waits until no attempt runs, and then calls `act`, which must write only if the decision still has the same epoch.
 * @param act returns `undefined` to be called again, for example if the epoch has changed.
 * @throws {StoreBusyError} the attempt did not end within a minute.
 */
export async function betweenAttempts<State extends { readonly parked?: unknown }, Outcome, Result>(
  { clock, timers }: Runtime,
  log: Decisions,
  key: string,
  act: (decision: Decision<State | null, Outcome> | undefined) => Promise<Result | undefined>,
): Promise<Result> {
  const endMs = clock.monotonicMs() + attemptWaitMs
  while (clock.monotonicMs() < endMs) {
    const decision = await log.find<State | null, Outcome>(key)
    const isAttempting = decision?.owner !== undefined && decision.state?.parked !== undefined
    const result = isAttempting ? undefined : await act(decision)
    if (result !== undefined) return result
    await sleep(timers, pollMs)
  }
  throw new StoreBusyError(
    `an attempt of "${key}" has not ended within ${attemptWaitMs} ms; make sure that a process with its definition runs, and try again`,
  )
}

/** Sends `retry` to every parked transaction under the prefix. @returns how many there were. */
export async function retryAllParked(log: Decisions, prefix: string): Promise<number> {
  const isParked = (state: { readonly parked?: unknown }) => state.parked !== undefined
  let count = 0
  for await (const { key, epoch, state } of listParked({
    stored: log,
    prefix,
    isParked,
    endOf: String,
  })) {
    if (Object(state).blocked?.epoch === epoch) continue
    const result = await log.request(key, { id: `retry-${epoch}`, body: { kind: 'retry' } })
    // A full list of requests has made it due already.
    if (result === 'stored' || result === 'full') count += 1
  }
  return count
}

/** Has a record for each prefix that `resumeParked` has finished. */
const resumedSpace = 'decision-parked-resumed'

/**
 * Makes the transactions due that releases up to 0.4 parked without a due time. The search runs once for a store, unless it
 * finds one that this process cannot judge.
 * @param isOverdue whether this parked state should have had another attempt by now; `undefined` without its definition.
 */
export function resumeParked<State>(
  context: DecisionRunnerOptions,
  runner: DecisionRunner,
  prefix: string,
  firstAfterMs: number,
  isOverdue: (state: State) => boolean | undefined,
): void {
  const { runtime, records } = context
  const outage = trackOutage(context, { task: `search for parked transactions of "${prefix}"` })
  const series = seriesOf(prefix, 'parked')

  /** @returns `false` if it is left to a process that has its definition. */
  async function resume(key: string): Promise<boolean> {
    const stored = await records.get(decisionSpace, key)
    if (stored === undefined) return true
    const { status, owner, state } = decodeDocument(key, stored.value)
    if (status === 'settled' || owner !== undefined) return true
    const isDue = isOverdue(state as State)
    if (isDue)
      await records.put({ space: decisionSpace, key, expected: stored.version, dueInMs: 0 })
    return isDue !== undefined
  }

  async function search(): Promise<void> {
    if ((await records.get(resumedSpace, prefix)) !== undefined) return
    let isComplete = true
    for (let after = series; ;) {
      if (runner.isDraining) return
      const [batch] = await records.list(indexSpace, { after, limit: 1 })
      if (!batch?.key.startsWith(series)) break
      for (const id of (JSON.parse(batch.value) as IndexBatch).ids) {
        const isJudged = await resume(prefix + id)
        isComplete &&= isJudged
      }
      after = batch.key
    }
    if (!isComplete) return
    await records.put({ space: resumedSpace, key: prefix, expected: 'absent', value: 'true' })
  }

  function schedule(delayMs: number): void {
    runLater(runtime, runner, 'resume-parked', delayMs, () =>
      search().then(outage.recovered, (error: unknown) => {
        if (!runner.isDraining) outage.failed(error)
        schedule(Math.min(2 * delayMs, 86_400_000))
      }),
    )
  }
  schedule(firstAfterMs)
}

/** Starts a background task on the runner's timer, which ends with the runner. */
export function runLater(
  { clock, tasks }: Runtime,
  { deadlines, isDraining }: DecisionRunner,
  task: string,
  delayMs: number,
  work: () => Promise<void>,
): void {
  if (isDraining) return
  const due = createDeadline(clock.monotonicMs() + delayMs, () => {
    deadlines.remove(due)
    tasks.spawn(task, work)
  })
  deadlines.add(due)
}
