/**
 * `begin`, `beginAll`, `beginIn` and `run`, which jobs and workflows have alike: the check of their arguments, and of the input
 * against its schema.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import { requireGiven, requireList, requireOptions } from '../../ports/arguments.ts'
import type { NewJob } from '../../ports/jobs/job-store.ts'
import type { Waiting } from '../../ports/node.ts'
import { checkOptionNames, type OptionNames } from '../../ports/options/option-names.ts'
import { parseSoon, type Schema } from '../../ports/schema.ts'
import type { Joined, Transaction } from '../../ports/transaction.ts'
import { catchRejection } from '../../runtime/lifecycle/guarded-call.ts'
import { isSynchronous, joining } from './begin-in.ts'
import type { BeginOptions, JobEnd, JobToBegin } from './contract.ts'
import type { BeginExtras, JobCore, Target } from './core-contract.ts'
import { beginAllNames, beginOptionNames, runOptionNames } from './options.ts'

/** The ways to begin a job or workflow. */
export interface Beginning<Input, Result> {
  /**
   * Stores it and returns at once; a worker in any process runs it. After `outcome-unknown` it may be stored: begin it again
   * with the same `id`, which is also in `details.id`.
   * @returns its id. With `debounce`, that of the delayed one whose input was replaced.
   * @throws {KeyReusedError} the `id` is taken by one with another input.
   */
  begin(input: Input, options?: BeginOptions): Promise<{ readonly id: string }>
  /**
   * Stores 1 to 10_000 in order, with few round trips. All inputs and options are checked first. It is not atomic: if only some
   * are stored, the error is `outcome-unknown`, and `details.indexes` and `details.ids` name the others.
   */
  beginAll(jobs: readonly JobToBegin<Input>[]): Promise<readonly { readonly id: string }[]>
  /**
   * Stores it in your transaction, so that it exists if and only if you commit. If jobs are on another engine than the node's
   * `database`, it goes through an outbox, and `find` sees it a moment after the commit. With `debounce`, the id may then be
   * an alias of the job that took the input.
   */
  beginIn<Tx extends Transaction>(
    tx: Tx,
    input: Input,
    options?: BeginOptions,
  ): Joined<Tx, { readonly id: string }>
  /** `begin`, and then `wait`. A failure of the work is a result, not a rejection. `signal` ends only the wait. */
  run(input: Input, options?: BeginOptions & Waiting): Promise<JobEnd<Result>>
}

export interface Producer extends Pick<Target, 'prepare'> {
  /** Spread them into the feature. */
  readonly methods: Beginning<unknown, unknown>
  /** Opens the store, and starts the outbox if one is needed. Call it from the feature's `start`. */
  start(): Promise<void>
}

interface ProducerOptions extends Pick<BeginExtras, 'version' | 'timeoutMs'> {
  readonly schema?: Schema<unknown> | undefined
}

export function producer(core: JobCore, { schema, version, timeoutMs }: ProducerOptions): Producer {
  const { subject, values } = core
  const { node } = core.options
  const joined = joining(core)

  /** The schema sees what a worker will see, and a copy, so that it cannot change the caller's value. */
  function checked(input: unknown, options: BeginOptions, extras = {}): readonly [NewJob, unknown] {
    const job = core.prepare(input, options, { version, timeoutMs, ...extras })
    return [job, schema && parseSoon(schema, values.readInput(job), `input of ${subject}`)]
  }
  const prepare: Target['prepare'] = (input, options, extras) => {
    const [job, verdict] = checked(input, options, extras)
    return verdict instanceof Promise ? verdict.then(() => job) : job
  }
  function named(method: string, options: object, names: OptionNames): void {
    requireOptions(`options of ${method}`, options)
    checkOptionNames(node, method, options, names)
  }
  const [ofBegin, ofAll, ofIn, ofRun] = ['begin', 'beginAll', 'beginIn', 'run'].map(
    (method) => `${method}() of ${subject}`,
  ) as [string, string, string, string]

  const methods: Beginning<unknown, unknown> = {
    async begin(input, options = {}) {
      named(ofBegin, options, beginOptionNames)
      const job = prepare(input, options)
      return { id: (await core.add(job instanceof Promise ? await job : job)).id }
    },
    async beginAll(jobs) {
      if (Array.isArray(jobs) && jobs.length === 0) return []
      requireList(`jobs of ${ofAll}`, jobs, 10_000)
      const prepared = jobs.map((one) => {
        requireGiven(`a job of ${ofAll}`, one)
        named(ofAll, one, beginAllNames)
        const job = prepare(one.input, one)
        catchRejection(job, () => {}) // the caller gets the first failure, also if a later one throws at once
        return job
      })
      const isReady = prepared.every((job) => !(job instanceof Promise))
      return addAll(core, isReady ? (prepared as NewJob[]) : await Promise.all(prepared))
    },
    beginIn(tx, input, options = {}) {
      const write = (): Joined<typeof tx, { readonly id: string }> => {
        named(ofIn, options, beginOptionNames)
        const hasOwnId = options.id !== undefined
        if (!isSynchronous(tx)) return joined.beginIn(tx, prepare(input, options), hasOwnId)
        const [job, verdict] = checked(input, options)
        catchRejection(verdict, () => {}) // it cannot be awaited here; the worker validates again
        return joined.beginIn(tx, job, hasOwnId)
      }
      return isSynchronous(tx) ? write() : ((async () => write())() as never)
    },
    async run(input, options = {}) {
      named(ofRun, options, runOptionNames)
      const job = prepare(input, options)
      return core.run(job instanceof Promise ? await job : job, options)
    },
  }
  return { methods, prepare, start: joined.start }
}

async function addAll(
  core: JobCore,
  jobs: readonly NewJob[],
): Promise<readonly { readonly id: string }[]> {
  const results = await Promise.allSettled(jobs.map(core.add))
  const failed = results.flatMap((result, index) =>
    result.status === 'rejected' ? [{ index, error: result.reason }] : [],
  )
  const [first] = failed
  if (first === undefined)
    return results.map((result) => ({
      id: (result as PromiseFulfilledResult<{ id: string }>).value.id,
    }))
  if (failed.length === jobs.length && failed.every(({ error }) => outcomeOf(error) !== 'unknown'))
    throw first.error
  const details = {
    indexes: failed.map(({ index }) => index),
    ids: failed.map(({ index }) => jobs[index]?.id),
  }
  throw new OutcomeUnknownError(
    `${failed.length} of ${jobs.length} of ${core.subject} may not be stored, and details.indexes lists them: ${errorMessage(first.error)}`,
    { cause: first.error, details },
  )
}
