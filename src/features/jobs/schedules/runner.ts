/**
 * Takes the due records of a set, and advances each on its own. Its idle cost does not depend on how many schedules there are.
 */
import { DeadlineExceededError } from '../../../core/errors/errors.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { advanceSchedule } from './advance.ts'
import type { ScheduleSetConfig } from './config.ts'
import { createPollTimer, holdMs, pollMs } from './poll-timer.ts'

const batchMax = 100
const inFlightMax = 500
/** The next take waits this long for a batch, and so does a shutdown. */
const batchWithinMs = 250
const retryBackoff = { baseMs: 200, capMs: holdMs, jitter: 'equal' } as const
const failingMax = 10_000

/** Runs until `signal` aborts, and then releases every record that it has not finished. */
export async function runSchedules(
  config: ScheduleSetConfig,
  records: RecordStore,
  signal: AbortSignal,
): Promise<void> {
  const { node, name, subject, space } = config
  const { timers, random } = node.runtime
  const wake = notifier(timers)
  const polls = createPollTimer(node.runtime, records.capabilities.idlePollMs)
  const outageOptions = { fields: { name }, signal }
  const pollHealth = trackOutage(node, { task: `the runner of ${subject}`, ...outageOptions })
  const advanceHealth = trackOutage(node, {
    task: `a due schedule of ${subject}`,
    ...outageOptions,
  })
  const inFlight = new Map<string, Promise<void>>()
  /** Records that were taken again while they were in flight. */
  const retaken = new Map<string, StoredRecord>()
  const failuresByKey = new Map<string, number>()

  /** Overwrites any version, because a record that is due too early costs only a read. */
  async function makeDue(key: string, dueInMs: number): Promise<void> {
    const record = await records.get(space, key)
    if (record === undefined) return
    await records.put({ space, key, expected: record.version, dueInMs, wakes: signal.aborted })
  }

  /** Never rejects. */
  async function advanceOrRetry(record: StoredRecord): Promise<void> {
    const { key } = record
    try {
      await advanceSchedule(config, records, record)
      if (failuresByKey.delete(key) && failuresByKey.size === 0) advanceHealth.recovered()
    } catch (error) {
      const retryMs = Math.round(backoffMs(retryBackoff, random, 'schedules', countFailure(key)))
      advanceHealth.failed(error, { key, retryMs })
      // If this fails too, the record is due when its hold ends.
      await makeDue(key, retryMs).catch((cause: unknown) => advanceHealth.failed(cause, { key }))
    }
  }

  function countFailure(key: string): number {
    const failures = (failuresByKey.get(key) ?? 0) + 1
    if (failuresByKey.size >= failingMax) failuresByKey.clear()
    failuresByKey.set(key, failures)
    return failures
  }

  function start(record: StoredRecord): Promise<void> | undefined {
    const { key } = record
    if (inFlight.has(key)) {
      retaken.set(key, record)
      countFailure(key)
      const message = `the job of "${key}" was not begun within ${holdMs} ms`
      return void advanceHealth.failed(new DeadlineExceededError('unknown', message), { key })
    }
    const done = advanceOrRetry(record).then(() => {
      const next = retaken.get(key)
      inFlight.delete(key)
      retaken.delete(key)
      if (next !== undefined) void start(next)
      wake.notify()
    })
    inFlight.set(key, done)
    return done
  }

  async function poll(): Promise<number> {
    if (inFlight.size >= inFlightMax) return pollMs
    const taken = await records.take(space, { limit: batchMax, holdMs })
    if (taken.records.length === 0) return polls.pauseAfterEmptyTake(taken.nextInMs)
    polls.onActivity()
    await settledWithin(timers, batchWithinMs, Promise.all(taken.records.map(start)))
    return 0
  }

  const unwatch = records.watch(space, () => {
    polls.onActivity()
    wake.notify()
  })
  const backoff = { baseMs: 200, capMs: 30_000, jitter: 'equal' } as const
  const options = { outage: pollHealth, signal, backoff, stream: 'schedules', wake }
  await repeatUntilStopped(node.runtime, options, poll).finally(unwatch)
  await settledWithin(timers, batchWithinMs, Promise.all(inFlight.values()))
  // If this fails, the records are due when their hold ends.
  await Promise.allSettled([...inFlight.keys()].map((key) => makeDue(key, 0)))
}
