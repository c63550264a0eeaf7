/**
 * Short forms of the calls of a `JobStore`, for one name.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import type {
  ExchangeResult,
  JobMove,
  JobWrite,
  WriteResult,
} from '../../../core/ports/jobs/job-exchange.ts'
import type { AddResult, JobPage, JobStore, NewJob } from '../../../core/ports/jobs/job-store.ts'
import { neverMs, type StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import { check } from '../assertions.ts'
import type { CaseContext, ConformanceCase } from '../conformance.ts'

export interface JobFixture extends CaseContext<JobStore> {
  readonly name: string
  add(...jobs: (string | (Partial<NewJob> & { id: string }))[]): Promise<readonly AddResult[]>
  get(id: string): Promise<StoredJob | undefined>
  write(write: JobWrite): Promise<WriteResult>
  maintain(): Promise<ExchangeResult>
  take(
    limit: number,
    options?: { lease?: string; after?: string; ttlMs?: number; pins?: boolean },
  ): Promise<readonly StoredJob[]>
  /** Adds a job and leases it under `L`. */
  addLeased(job: Partial<NewJob> & { id: string }, overridesStatus?: boolean): Promise<void>
  listIds(page: Partial<JobPage> & Pick<JobPage, 'status'>): Promise<readonly string[]>
  /** The first 1_000 values of a job's output, by default. */
  output(id: string, after?: number, limit?: number): Promise<readonly string[] | undefined>
}

export const oddText = 'a\'"\\ {x}:, ?$1 \n ä😀 '
export const idsOf = (jobs: readonly StoredJob[]): readonly string[] => jobs.map(({ id }) => id)
export const endMove = (inMs = 60_000): JobMove => ({
  to: 'end',
  inMs,
  status: 'completed',
  result: 'done',
})

export function jobCase(
  name: string,
  run: (fixture: JobFixture) => Promise<void>,
): ConformanceCase<JobStore> {
  return { name, shows: [], run: async (fixture) => run(await createFixture(fixture)) }
}

/** A case of output, tags or `keepsLater`. They are optional. */
export const optionalJobCase: typeof jobCase = (name, run) => ({
  ...jobCase(name, run),
  skip: (store) => (store.output ? undefined : 'the store keeps neither output nor tags'),
})

/** A case of `JobAdmin`, or of what only a store with it supports. It is optional. */
export const adminJobCase = (
  name: string,
  run: (fixture: JobFixture, admin: JobAdmin) => Promise<void>,
): ConformanceCase<JobStore> => ({
  ...jobCase(name, (fixture) => run(fixture, fixture.store.admin as JobAdmin)),
  skip: (store) => (store.admin ? undefined : 'the store has no admin'),
})

/** Runs each statement of `addIn` as a transaction of its own, except on MySQL and MariaDB. */
export async function addInStatements(
  { store, name }: JobFixture,
  job: NewJob,
): Promise<AddResult> {
  const { addIn, database } = store
  check(addIn && database, 'a store with addIn has a database')
  // There the statements share variables of their connection, and need an open transaction.
  const session = database.dialect === 'mysql' ? await database.session?.() : undefined
  const run: DatabaseStore['run'] = session
    ? async ({ text, values }) => ({
        rows: await session.ask(text, ...(values as (string | number)[])),
        changed: 0,
      })
    : (statement) => database.run(statement)
  try {
    await session?.ask('START TRANSACTION')
    const part = addIn(name, job)
    let step = part.next()
    while (!step.done) step = part.next(await run(step.value))
    await session?.ask('COMMIT')
    return step.value
  } finally {
    session?.release(false)
  }
}

async function createFixture(context: CaseContext<JobStore>): Promise<JobFixture> {
  const { store } = context
  const name = context.unique('jobs')
  await store.declare(name, 'job')
  const defaults = { meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
  const fixture: JobFixture = {
    ...context,
    name,
    add: (...jobs) =>
      store.add(
        name,
        jobs
          .map((job) => (typeof job === 'string' ? { id: job } : job))
          .map((job) => ({ ...defaults, input: `of ${job.id}`, ...job })),
      ),
    get: async (id) => (await store.get(name, [id]))[0],
    write: async (write) =>
      (await store.exchange(name, { writes: [write] })).written[0] as WriteResult,
    maintain: () => store.exchange(name, { writes: [], tends: true }),
    async take(limit, options) {
      const take = { lease: 'L', ttlMs: 60_000, pins: false, after: '', limit, ...options }
      return (await store.exchange(name, { writes: [], tends: true, take })).taken
    },
    async addLeased(job, overridesStatus = false) {
      await fixture.add(job)
      await fixture.take(1, { pins: overridesStatus })
    },
    output: async (id, after = 0, limit = 1_000) => store.output?.(name, id, after, limit),
    async listIds(query) {
      const ids: string[] = []
      for (
        let page: JobPage = { fromMs: 0, toMs: neverMs, isNewestFirst: false, limit: 2, ...query };
        ;
      ) {
        const { jobs, next } = await store.list(name, page)
        ids.push(...idsOf(jobs))
        if (next === undefined) return ids
        page = { ...page, after: next }
      }
    },
  }
  return fixture
}
