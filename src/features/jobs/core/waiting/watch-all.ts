/**
 * Implements `watchAll`. There is no event log: it lists the ended jobs of a name, and reads the progress of the leased ones.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { requireOptions } from '../../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../../core/options/option-names.ts'
import type { JobLease } from '../../../../core/ports/jobs/job-admin.ts'
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { endStatuses, neverMs, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { limitListing, limitRead } from '../../../../core/primitives/calls/limited-reads.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import type { JobClient } from '../internal-types.ts'
import { listMerged, toListedJob } from '../listing.ts'
import { requireAdmin } from '../options.ts'
import type { JobChange, WatchAllOptions } from '../types.ts'
import { decodeAttempt } from '../worker/lease-format.ts'
import { EndedJobReader, parseCursor } from './ended-job-reader.ts'

type Change = JobChange<unknown, unknown>

const names = optionNames<WatchAllOptions>({ after: true, signal: true }, { cursor: 'after' })
const pause = { minMs: 5, maxMs: 500, pollMaxMs: 1_000, afterFailureMs: 1_000 } as const

/** @throws {InvalidArgumentError} */
export function watchAll(client: JobClient, options: WatchAllOptions = {}): AsyncIterable<Change> {
  const { node } = client.options
  requireOptions(`options of watchAll() of ${client.subject}`, options)
  checkOptionNames(node, `watchAll() of ${client.subject}`, options, names)
  const cursor = options.after == null ? undefined : parseCursor(options.after)
  return streamChanges(client, cursor ?? Math.floor(node.runtime.clock.wallMs()), options.signal)
}

/** @param start a cursor, or the time of the call. */
async function* streamChanges(
  client: JobClient,
  start: ReturnType<typeof parseCursor> | number,
  signal: AbortSignal | undefined,
): AsyncIterable<Change> {
  const { node, name } = client.options
  const { clock, timers } = node.runtime
  const { closed, retention } = client.internals
  const store = await limitRead(node, signal, client.open).catch((error: unknown) => {
    if (!signal?.aborted) throw error
  })
  if (store === undefined) return
  const admin = requireAdmin(store, `watchAll() of ${client.subject}`)
  const health = trackOutage(node, { task: `watching ${client.subject}`, signal: closed })
  const wake = notifier(timers)
  const cooldown = notifier(timers)
  const subscriptions = [retention.keepExpired(store), store.watch(name, 'changed', wake.notify)]
  const interrupt = (): void => void [wake.notify(), cooldown.notify()]
  closed.addEventListener('abort', interrupt, { once: true })
  let reader: EndedJobReader | undefined
  let progress = new Map<string, string | undefined>()

  async function* pollOnce(opened: JobStore): AsyncIterable<Change> {
    reader ??= await createReader(client, opened, start)
    const before = progress
    const leases = await admin.leases(name, true)
    progress = new Map(leases.map((job) => [job.id, job.progress]))
    for (const job of leases)
      if (job.progress !== before.get(job.id)) yield* toProgressChanges(client, job, reader.cursor)
    for await (const job of reader.read())
      yield {
        ...toListedJob(client.values, job, client.options.upgradeInput),
        cursor: reader.cursor,
      } as Change
  }

  try {
    while (!signal?.aborted) {
      if (closed.aborted) throw closed.reason
      const beganMs = clock.monotonicMs()
      let cooldownMs: number = pause.afterFailureMs
      try {
        for await (const change of limitListing(node, signal, pollOnce(store))) {
          if (signal?.aborted) return
          yield change
        }
        health.recovered()
        // Pause, so that frequent notifications cannot keep the store busy.
        cooldownMs = Math.min(pause.maxMs, pause.minMs + clock.monotonicMs() - beganMs)
      } catch (error) {
        if (signal?.aborted) return
        if (closed.aborted || outcomeOf(error) === 'invalid') throw error
        health.failed(error)
      }
      await cooldown.wait({ timeoutMs: cooldownMs, signal })
      const rescanInMs = (reader?.dueAtMs ?? 0) - clock.monotonicMs()
      const timeoutMs = Math.max(0, Math.min(pause.pollMaxMs, store.pollMs, rescanInMs))
      await wake.wait({ timeoutMs, signal })
    }
  } catch (error) {
    // The node's signal aborts only after its features have stopped.
    if (!closed.aborted || signal !== node.signal) throw error
  } finally {
    closed.removeEventListener('abort', interrupt)
    for (const unsubscribe of subscriptions) unsubscribe()
  }
}

async function createReader(
  { options: { node, name } }: JobClient,
  store: JobStore,
  start: ReturnType<typeof parseCursor> | number,
): Promise<EndedJobReader> {
  function list(fromMs: number, toMs = neverMs, isNewestFirst = false): AsyncIterable<StoredJob> {
    const limit = isNewestFirst ? 1 : 200
    const page = { fromMs, toMs, isNewestFirst, limit, includesExpired: true }
    const pages = endStatuses.map((status) => ({ ...page, status }))
    return listMerged(store, name, pages, { order: isNewestFirst ? 'newest' : 'oldest' })
  }
  const nowMs = (): number => node.runtime.clock.monotonicMs()
  if (typeof start !== 'number') {
    const reader = new EndedJobReader(list, nowMs, start[0])
    await reader.resume(start[1], start[2])
    return reader
  }
  // The store's clock may be behind this one.
  for await (const { changedAtMs } of list(0, neverMs, true))
    return new EndedJobReader(list, nowMs, Math.min(start, changedAtMs + 1))
  return new EndedJobReader(list, nowMs, 0)
}

function toProgressChanges({ values }: JobClient, job: JobLease, cursor: string): Change[] {
  const { id } = job
  if (job.progress === undefined) return []
  try {
    const progress = values.decodeProgress(id, job.progress)
    return [{ id, status: 'running', attempt: decodeAttempt(job.attempt), progress, cursor }]
  } catch {
    return [] // reported as `unreadable` when the job ends
  }
}
