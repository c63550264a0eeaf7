/**
 * The registry of live workers. A node announces all its workers in one store entry, which it renews and which expires after a
 * crash.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { isSlowPoll, untilNextPollMs } from '../../../../core/options/slow-poll.ts'
import type { JobAdmin } from '../../../../core/ports/jobs/job-admin.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { currentKeyId } from '../../../../core/primitives/encryption/keyring.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import type { AnnouncedDefinition, JobClient, QuotaWait, SkippedJob } from '../internal-types.ts'
import type { LiveWorker } from '../types.ts'
import { parseWorkerId } from './lease-format.ts'

/** Stored format. */
export interface AnnouncedWorker {
  readonly id: string
  readonly name: string
  readonly concurrency: number
  readonly ttlMs: number
  readonly startedAtMs: number
  readonly definition?: AnnouncedDefinition | undefined
  readonly passedOn?: SkippedJob | undefined
  /** Absent unless the name has quotas. */
  readonly quotaWaits?: readonly QuotaWait[] | undefined
}

/** Stored format. */
interface AnnouncedNode {
  readonly process: string
  readonly machine: string
  readonly release?: string | undefined
  /** The id of the node's encryption key. It is not secret: every encrypted value contains it. */
  readonly keyId?: string | undefined
  /** Set if the node renews its entry only at this interval. Its workers are listed for that much longer. */
  readonly slowPollMs?: number | undefined
  readonly workers: readonly AnnouncedWorker[]
}

/** These methods resolve when the store has responded, and never reject. */
export interface Presence {
  set(worker: AnnouncedWorker): Promise<void>
  delete(id: string): Promise<void>
  settled(): Promise<void>
}

/** A silent worker is listed for its `ttlMs`, within these bounds. */
const listedMs = ({ ttlMs }: AnnouncedWorker): number => Math.min(30_000, Math.max(1_500, ttlMs))
/** A short outage is reported by the workers themselves. */
const failuresBeforeWarning = 3

const presences = processWide('presence.presences', () => new WeakMap<HoldfastNode, Presence>())

export function getPresence(node: HoldfastNode, admin: JobAdmin, pollMs = 0): Presence {
  const shared =
    presences.get(node) ?? createPresence(node, admin, isSlowPoll(pollMs) ? pollMs : undefined)
  presences.set(node, shared)
  return shared
}

function createPresence(
  node: HoldfastNode,
  admin: JobAdmin,
  slowPollMs: number | undefined,
): Presence {
  const { runtime, observer, release, encryption } = node
  const keyId = currentKeyId(encryption)
  const { process, machine } = runtime.identity
  const byId = new Map<string, AnnouncedWorker>()
  let id: string | undefined
  let last: Promise<void> = Promise.resolve()
  let isQueued = false
  let renewal: Timer | undefined
  let failures = 0

  async function send(): Promise<void> {
    isQueued = false
    renewal?.cancel()
    const workers = [...byId.values()]
    const ttlsMs = workers.map((worker) => listedMs(worker) + (slowPollMs ?? 0))
    if (workers.length > 0)
      renewal = runtime.timers.schedule(Math.min(...workers.map(listedMs)) / 3, announce, {
        background: true,
      })
    const value = JSON.stringify({
      process,
      machine,
      release,
      keyId,
      slowPollMs,
      workers,
    } satisfies AnnouncedNode)
    try {
      await admin.announce(id as string, value, Math.max(0, ...ttlsMs))
      failures = 0
      if (slowPollMs === undefined || workers.length === 0) return
      renewal?.cancel()
      const pauseMs = untilNextPollMs(runtime.clock.monotonicMs(), slowPollMs)
      renewal = runtime.timers.schedule(pauseMs, announce, { background: true })
    } catch (error) {
      if (++failures === failuresBeforeWarning)
        observer.event('jobWorkersNotAnnounced', errorFields(error))
    }
  }

  /** One call is in flight at a time, and the changes that come meanwhile share the next. */
  function announce(): Promise<void> {
    if (!isQueued) last = last.then(() => new Promise<void>(runtime.timers.defer)).then(send)
    isQueued = true
    return last
  }

  return {
    set(worker) {
      id ??= worker.id
      byId.set(worker.id, worker)
      return announce()
    },
    delete: (workerId) => (byId.delete(workerId) ? announce() : Promise.resolve()),
    settled: () => last,
  }
}

/** A job that no process can run is skipped again within this time. */
export const skippedAgainWithinMs = 90_000

/** A skipped job is stored like any delayed job, so the console learns of it from the next announcement. */
export function recordSkippedJob(
  { options, internals }: JobClient,
  id: string,
  version?: number,
): void {
  const atMs = Math.floor(options.node.runtime.clock.wallMs())
  const last = internals.lastSkipped
  const sinceMs =
    last !== undefined && atMs - last.atMs < skippedAgainWithinMs ? last.sinceMs : atMs
  internals.lastSkipped = { id, atMs, sinceMs, version }
}

export type ListedWorker = AnnouncedWorker & Omit<AnnouncedNode, 'workers'>

/** The live workers of all names, oldest first. */
export async function readAnnouncedWorkers(admin: JobAdmin): Promise<ListedWorker[]> {
  const listed = (await admin.announcements()).flatMap(({ value, ageMs }) => {
    const { workers, slowPollMs = 0, ...node }: AnnouncedNode = JSON.parse(value)
    return workers
      .filter((worker) => ageMs < listedMs(worker) + slowPollMs)
      .map((worker) => ({ ...node, ...worker }))
  })
  return listed.sort((worker, other) => worker.startedAtMs - other.startedAtMs)
}

/** The live workers of a name, oldest first. */
export async function listLiveWorkers(
  node: HoldfastNode,
  admin: JobAdmin,
  name: string,
): Promise<LiveWorker[]> {
  await presences.get(node)?.settled()
  const [announced, leases] = await Promise.all([
    readAnnouncedWorkers(admin),
    admin.leases(name, false),
  ])
  const jobIdsByWorker = new Map<string, string[]>()
  for (const { id, lease } of leases) {
    const ids = jobIdsByWorker.get(parseWorkerId(lease)) ?? []
    jobIdsByWorker.set(parseWorkerId(lease), ids)
    ids.push(id)
  }
  return announced
    .filter((worker) => worker.name === name)
    .map(({ id, process, machine, release, concurrency, startedAtMs }) => {
      const jobIds = (jobIdsByWorker.get(id) ?? []).sort()
      const identity = { id, process, machine, ...(release !== undefined && { release }) }
      return { ...identity, concurrency, inFlight: jobIds.length, jobIds, startedAtMs }
    })
}
