/**
 * An ended job or run is replaced by an empty one with its id, status and retention, so that the id does not run again.
 *
 * That takes two writes: the first replaces it by a job that is never due, and the second ends that. A run that was killed between
 * them is completed by the next.
 */
import { maintenanceBatchMax } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobPosition, JobStore } from '../../../core/ports/jobs/job-store.ts'
import {
  endStatuses,
  hasEnded,
  type StoredJob,
  type StoredStatus,
} from '../../../core/ports/jobs/stored-job.ts'
import type { JobItem } from '../../../core/ports/transfer/job-items.ts'
import { centuryMs } from '../../../core/primitives/decision/decision.ts'
import { inputPlace } from '../../../drivers/shared/stored-values/job-places.ts'
import type { JobEnd } from '../../../features/jobs/core/types.ts'
import { createJobValues, type JobMeta, parseMeta } from '../../../features/jobs/core/values.ts'
import { listNames, readItems, type Store } from '../../move/store.ts'
import type { Attempt, Erasure } from '../erasure.ts'
import type { Verdict } from '../matching/matcher.ts'
import { keptId, type Obstacle, unfinishedWork } from '../reasons.ts'
import { forEachName } from './for-each-name.ts'

/** In the order in which a job passes them. */
const statuses: readonly StoredStatus[] = [
  'delayed',
  'waiting',
  'running',
  'compensating',
  'parked',
  ...endStatuses,
]
const pageLength = 100
/** Beyond this many matches in one name, a job may be counted twice. */
const countedMax = 200_000

const ends: Readonly<Record<JobEnd<null>['status'], JobEnd<null>>> = {
  completed: { status: 'completed', result: null },
  cancelled: { status: 'cancelled' },
  failed: {
    status: 'failed',
    error: { name: 'Error', message: 'its error was erased', outcome: 'unknown' },
  },
}

export async function eraseInJobs(erasure: Erasure, store: Store): Promise<void> {
  await forEachName(erasure, 'jobs', await listNames(store, 'jobs'), async (name) =>
    new JobErasure(erasure, store, await erasure.node.port('jobs'), name).run(),
  )
}

class JobErasure {
  readonly #erasure: Erasure
  readonly #store: Store
  readonly #jobs: JobStore
  readonly #name: string
  readonly #counted = new Set<string>()
  #feature = 'job'

  constructor(erasure: Erasure, store: Store, jobs: JobStore, name: string) {
    this.#erasure = erasure
    this.#store = store
    this.#jobs = jobs
    this.#name = name
  }

  async run(): Promise<void> {
    const startMs = await this.#store.nowMs()
    for await (const item of readItems<JobItem>(this.#store, 'jobs', this.#name)) {
      if (item.type === 'name') this.#feature = item.kind
      else if (item.type === 'job') {
        const keys = [item.uniqueKey ?? '', item.debounce?.key ?? '']
        await this.#handle(item.id, this.#searchJob(item, keys))
      } else {
        const key = item.type === 'entry' ? item.key : undefined
        await this.#handle(item.id, this.#searchPart(item.id, item.value, key))
      }
    }
    await this.#searchChangedSince(startMs)
    if (this.#erasure.isConfirmed) await this.#deleteExpired()
  }

  #searchJob(job: Omit<StoredJob, 'readyAtMs'>, keys: readonly string[] = []): Verdict {
    const { id, meta, group, tags = {} } = job
    const { erased, parent, uniqueKey = '', forkOf = '' } = parseMeta(meta)
    // The rest of an interrupted erasure.
    if (erased && !hasEnded(job.status)) return 'found'
    const erasure = this.#erasure
    return erasure.search([
      id,
      group,
      uniqueKey,
      forkOf,
      parent?.id ?? '',
      JSON.stringify(tags),
      ...keys,
      erasure.decrypt({ stored: job.input, place: inputPlace(this.#name, id, meta) }),
      erasure.decrypt({ stored: job.result, place: ['job', this.#name, id, 'result'] }),
      erasure.decrypt({ stored: job.progress, place: ['job', this.#name, id, 'progress'] }),
    ])
  }

  #searchPart(id: string, stored: string, key = ''): Verdict {
    const place = ['job', this.#name, id, 'entry']
    return this.#erasure.search([key, this.#erasure.decrypt({ stored, place })])
  }

  /** The reader may miss a job that changes its status while it reads. */
  async #searchChangedSince(fromMs: number): Promise<void> {
    for (const status of statuses) {
      const toMs = await this.#store.nowMs()
      const range = { status, fromMs, toMs, isNewestFirst: false, limit: pageLength }
      let after: JobPosition | undefined
      do {
        const page = await this.#jobs.list(this.#name, { ...range, after })
        for (const job of page.jobs) await this.#handle(job.id, await this.#searchWhole(job))
        after = page.next
      } while (after !== undefined)
    }
  }

  async #searchWhole(job: StoredJob): Promise<Verdict> {
    const { id } = job
    const verdicts = new Set([this.#searchJob(job)])
    for (let after = 0; after < job.entries; after += pageLength) {
      for (const { value, key } of await this.#jobs.journal(this.#name, id, after, pageLength))
        verdicts.add(this.#searchPart(id, value, key))
    }
    // Only a job that has started can have output.
    for (let after = 0, count = job.startedAtMs === undefined ? 0 : 1; count > 0; after += count) {
      const output = (await this.#jobs.output?.(this.#name, id, after, pageLength)) ?? []
      for (const value of output) verdicts.add(this.#searchPart(id, value))
      count = output.length
    }
    return (['found', 'unreadable'] as const).find((one) => verdicts.has(one)) ?? 'absent'
  }

  async #handle(id: string, verdict: Verdict): Promise<void> {
    const key = `${verdict} ${id}`
    if (verdict === 'absent' || this.#counted.has(key)) return
    if (this.#counted.size === countedMax) this.#counted.clear()
    this.#counted.add(key)
    const item = { feature: this.#feature, name: this.#name, id }
    let firstCreatedAtMs: number | undefined
    await this.#erasure.handle(item, verdict, async () => {
      const [job] = await this.#jobs.get(this.#name, [id])
      // The job may have been deleted since the search, or replaced by another with its id, which is searched again.
      if (job === undefined) return async () => 'erased'
      firstCreatedAtMs ??= job.createdAtMs
      const isSuccessor = job.createdAtMs !== firstCreatedAtMs && !parseMeta(job.meta).erased
      if (isSuccessor && (await this.#searchWhole(job)) === 'absent') return async () => 'erased'
      return this.#treat(job)
    })
  }

  #treat(job: StoredJob): Obstacle | (() => Promise<Attempt>) {
    const { erased } = parseMeta(job.meta)
    if (erased) return job.state === 'ended' ? keptId : () => this.#end(job.id, erased)
    if (job.state !== 'ended' || !hasEnded(job.status)) return unfinishedWork
    const end = { status: job.status, untilMs: job.dueAtMs }
    return async () => ((await this.#replace(job, end)) ? this.#end(job.id, end) : 'changed')
  }

  async #replace(job: StoredJob, erased: NonNullable<JobMeta['erased']>): Promise<boolean> {
    const { id, createdAtMs, changedAtMs } = job
    const successor = {
      replaces: { createdAtMs, changedAtMs },
      input: this.#values().encodeInput(id, null),
      meta: JSON.stringify({ version: parseMeta(job.meta).version, erased }),
      group: '',
      priority: 0,
      delayMs: centuryMs,
      entries: [],
    }
    const write = { id, seen: job.entries, move: { to: 'delete', successor } } as const
    const { written } = await this.#jobs.exchange(this.#name, { writes: [write] })
    return written[0]?.outcome === 'applied'
  }

  async #end(id: string, { status, untilMs }: NonNullable<JobMeta['erased']>): Promise<Attempt> {
    const inMs = Math.max(1, Math.ceil(untilMs - (await this.#store.nowMs())))
    const move = { to: 'end', inMs, ...this.#values().encodeEnd(id, ends[status]) } as const
    const { written } = await this.#jobs.exchange(this.#name, {
      writes: [{ id, from: ['delayed'], move }],
    })
    if (written[0]?.outcome === 'refused') return 'changed'
    return this.#erasure.matcher.finds(id) ? 'id-kept' : 'erased'
  }

  /** No reader shows a job whose retention is over, and only a worker of its name deletes it. */
  async #deleteExpired(): Promise<void> {
    const counts = Object.values((await this.#jobs.counts(this.#name)).statuses)
    const total = counts.reduce((sum, count) => sum + count, 0)
    // A busy name always has due jobs, and a worker that deletes the expired ones.
    const roundsMax = 100 + (10 * total) / maintenanceBatchMax
    for (let rounds = 0; rounds < roundsMax; rounds += 1) {
      const { nextInMs } = await this.#jobs.exchange(this.#name, { writes: [], tends: true })
      if (nextInMs !== 0) return
    }
  }

  #values(): ReturnType<typeof createJobValues> {
    return createJobValues(this.#erasure.node.encryption, this.#name, 'an erased job')
  }
}
