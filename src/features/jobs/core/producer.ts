/**
 * The methods that enqueue a job or workflow run: `begin`, `beginAll`, `beginIn` and `run`. They validate the options and the
 * input, and build the job that the store adds.
 */

import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import { creationContext } from '../../../core/observability/tracing/propagation.ts'
import { requireList, requireObject, requireOptions } from '../../../core/options/arguments.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../core/options/option-names.ts'
import type { NewJob } from '../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode, Waiting } from '../../../core/ports/node.ts'
import type { Joined, Transaction } from '../../../core/ports/transaction.ts'
import { limitRead } from '../../../core/primitives/calls/limited-reads.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { parseMaybeAsync, type Schema } from '../../../core/values/schema.ts'
import { addAll, toPages } from './begin-all.ts'
import { type BegunInTransaction, createTransactionalProducer, isSynchronous } from './begin-in.ts'
import type { BeginExtras, JobClient, Target } from './internal-types.ts'
import {
  beginOptionNames,
  checkAttemptOptions,
  checkBeginOptions,
  copyTags,
  durationMaxMs,
  keyLengthMax,
  retainMsToStore,
} from './options.ts'
import type { BeginOptions, Begun, JobBeginOptions, JobEnd } from './types.ts'
import type { JobMeta } from './values.ts'

/** The ways to begin a job or workflow. */
export interface Beginning<Input, Result, Options = BeginOptions> {
  /**
   * Enqueues a job or run, and resolves once it is stored. A worker in any process runs it. After `outcome-unknown` it may be
   * stored: begin it again with the same `id`, which is also in `details.id`.
   * @returns its id, or with `unique` or `debounce` the id of the existing job.
   * @throws {KeyReusedError} the `id` exists with another input.
   */
  begin(input: Input, options?: Options): Promise<Begun>
  /**
   * Stores up to 1_000_000 in order, with few round trips. All inputs and options are checked first. It is not atomic: if only some
   * are stored, the error is `outcome-unknown`, and `details.indexes` and `details.ids` name the others.
   */
  beginAll(jobs: readonly (Options & { readonly input: Input })[]): Promise<readonly Begun[]>
  /**
   * Stores it in your transaction, so that it exists if and only if you commit. If jobs are on another engine than the node's
   * `database`, it goes through an outbox, and calls with its id wait for the relay. With `unique` or `debounce`, the id may then be
   * an alias of the job that it has joined.
   */
  beginIn<Tx extends Transaction>(
    tx: Tx,
    input: Input,
    options?: Options,
  ): Joined<Tx, BegunInTransaction>
  /**
   * `begin`, and then `wait`. A failure of the work is a result, not a rejection. `signal` ends only the wait. If the wait
   * fails, the work continues, and the error has its id in `details.id`.
   */
  run(input: Input, options?: Options & Waiting): Promise<JobEnd<Result>>
}

export interface Producer extends Pick<Target, 'prepare'> {
  /** Spread them into the feature. */
  readonly methods: Beginning<unknown, unknown, JobBeginOptions>
  /** Opens the store, and starts the outbox if one is needed. Call it from the feature's `start`. */
  start(): Promise<void>
}

interface ProducerOptions extends Pick<BeginExtras, 'version' | 'timeoutMs'> {
  readonly schema?: Schema<unknown> | undefined
}

export function createProducer(
  client: JobClient,
  { schema, version, timeoutMs }: ProducerOptions,
): Producer {
  const { subject, values, writes } = client
  const { node, kind } = client.options
  const transactional = createTransactionalProducer(client)
  const { names, aliases } = beginOptionNames[kind]
  const withNames = (more: object, moreAliases?: object): OptionNames =>
    optionNames<Record<string, true>>({ ...names, ...more }, { ...aliases, ...moreAliases })
  const beginNames = withNames({})
  const runNames = withNames({ signal: true })
  const beginAllNames = withNames({ input: true }, { data: 'input', payload: 'input' })

  const isValidated = schema !== undefined

  /** The schema validates a decoded copy, so it sees what a worker will see and cannot change the caller's value. */
  const validate = (job: NewJob): unknown =>
    parseMaybeAsync(schema, values.decodeInput(job), `input of ${subject}`)

  function prepareAndValidate(
    input: unknown,
    options: BeginOptions,
    extras = {},
  ): readonly [NewJob, unknown] {
    const job = prepareJob(client, input, options, { version, timeoutMs, isValidated, ...extras })
    return [job, schema && validate(job)]
  }
  const prepare: Target['prepare'] = (input, options, extras) => {
    const [job, validation] = prepareAndValidate(input, options, extras)
    return validation instanceof Promise ? validation.then(() => job) : job
  }
  function checkNames(method: string, options: object, names: OptionNames): void {
    requireOptions(`options of ${method}`, options)
    checkOptionNames(node, method, options, names)
  }
  const beginSubject = `begin() of ${subject}`
  const allSubject = `beginAll() of ${subject}`
  const inSubject = `beginIn() of ${subject}`
  const runSubject = `run() of ${subject}`

  const methods: Beginning<unknown, unknown, JobBeginOptions> = {
    async begin(input, options) {
      if (options !== undefined) checkNames(beginSubject, options, beginNames)
      const job = prepare(input, options ?? {})
      const key = options && orderKey(options)
      if (key !== undefined || job instanceof Promise || writes.hasMany())
        return writes.run(key, 'add', job, client.add)
      // The usual job has no call to wait for. It is only counted, so that a shutdown waits for it.
      const end = writes.calls.begin()
      try {
        return await client.add(job)
      } finally {
        end()
      }
    },
    async beginAll(jobs) {
      if (Array.isArray(jobs) && jobs.length === 0) return []
      requireList(`jobs of ${allSubject}`, jobs, 1_000_000)
      const keys: string[] = []
      const pages = toPages(jobs, (item) => {
        requireObject(`a job of ${allSubject}`, item)
        checkNames(allSubject, item, beginAllNames)
        const job = prepareJob(client, item.input, item, { version, timeoutMs, isValidated })
        const key = orderKey(item)
        if (key !== undefined) keys.push(key)
        return job
      })
      return addAll(client, { pages, keys, validate: schema && validate })
    },
    beginIn(tx, input, options = {}) {
      const write = (): Joined<typeof tx, BegunInTransaction> => {
        checkNames(inSubject, options, beginNames)
        const hasCustomId = options.id !== undefined
        if (!isSynchronous(tx))
          return transactional.beginIn(tx, prepare(input, options), hasCustomId)
        const [job, validation] = prepareAndValidate(input, options)
        catchRejection(validation, () => {}) // it cannot be awaited here; the worker validates again
        return transactional.beginIn(tx, job, hasCustomId)
      }
      return isSynchronous(tx) ? write() : ((async () => write())() as never)
    },
    async run(input, options = {}) {
      checkNames(runSubject, options, runNames)
      const { signal } = options
      const [job, validation] = prepareAndValidate(input, options)
      const validated = validation instanceof Promise ? validation.then(() => job) : job
      let { id } = job
      // Later calls with this id wait only until the job is stored, and not until it has ended.
      const ending = writes.run(orderKey(options), 'add', validated, (_, end) =>
        client.run(job, options, (storedId) => {
          id = storedId
          end()
        }),
      )
      if (signal == null || signal.aborted) return ending
      return limitRead(node, signal, () => ending).catch((error: unknown) => {
        throw signal.aborted ? withUnknownOutcome(error, { id }) : error
      })
    },
  }
  return { methods, prepare, start: transactional.start }
}

/** No other call can know a generated id before the job is stored. */
const orderKey = ({ id, debounce }: BeginOptions): string | undefined => id ?? debounce?.key

/**
 * Turns an input and the options of `begin` into the job that the store adds. The input is encoded synchronously.
 * @throws {InvalidArgumentError} an option is out of range, or the input cannot be stored.
 */
export function prepareJob(
  client: JobClient,
  input: unknown,
  options: JobBeginOptions,
  extras: BeginExtras & { readonly isValidated?: boolean } = {},
): NewJob {
  const { node, name, kind } = client.options
  const isRun = kind === 'workflow'
  checkBeginOptions(node, client.subject, options)
  if (!isRun) checkAttemptOptions(node, client.subject, options)
  const { id = node.runtime.random.id('job'), group = '', priority = 0 } = options
  const { dueAtMs, debounce } = options
  const unique = options.unique && {
    key: toStoredKey(client, options.unique.key),
    until: options.unique.until ?? 'ended',
  }
  const { version = 1, parent, forkOf } = extras
  const { attemptsMax, backoff }: JobBeginOptions = isRun ? {} : options
  const { timeoutMs } = isRun ? extras : options
  const nowMs = (): number => Math.floor(node.runtime.clock.wallMs())
  const delayMs =
    dueAtMs === undefined
      ? (debounce?.delayMs ?? options.delayMs ?? 0)
      : Math.max(0, dueAtMs - nowMs())
  const encodedInput = client.values.encodeInput(debounce === undefined ? id : undefined, input)
  const trace = creationContext(node.observer, name, id)
  const isVersionNegated = isRun || (attemptsMax ?? backoff ?? timeoutMs) !== undefined
  const storedVersion = isVersionNegated ? -version : version
  // Stored format: see `JobMeta`. A field that is `undefined` is left out.
  const meta = JSON.stringify({
    traceparent: trace?.traceparent,
    tracestate: trace?.tracestate,
    version: storedVersion === 1 ? undefined : storedVersion,
    isStrict: isRun || undefined,
    isValidated: (isRun && extras.isValidated) || undefined,
    attemptsMax,
    backoff: backoff && { baseMs: backoff.baseMs, capMs: backoff.capMs, jitter: backoff.jitter },
    timeoutMs,
    deadlineAtMs: isRun ? timeoutMs && nowMs() + delayMs + timeoutMs : undefined,
    rules: isRun && !extras.hasOldRules ? 3 : undefined,
    salt: isRun ? (node.runtime.runSalt?.() ?? hashNamespace(node)) : undefined,
    forkOf,
    parent,
    isDebounced: debounce && true,
    hasKey: (debounce ?? unique) && true,
    uniqueKey: unique?.until === 'ended' ? unique.key : undefined,
    retainMs: retainMsToStore(client.options),
    retainFailedMs: isRun ? client.options.retainFailedMs : undefined,
  } satisfies Record<Exclude<keyof JobMeta, 'delivery' | 'erased'>, unknown>)
  return {
    id,
    input: encodedInput,
    meta,
    group,
    priority,
    delayMs,
    dueAtMs,
    hasParent: parent !== undefined,
    debounce: debounce && {
      key: debounce.key,
      delayMaxMs: debounce.delayMaxMs ?? durationMaxMs,
    },
    unique,
    entry: extras.entry?.(id),
    tags: copyTags(options.tags),
  }
}

const namespaceHashes = new WeakMap<HoldfastNode, string>()

/** The cursors of streams have room for 12 letters or digits. */
function hashNamespace(node: HoldfastNode): string {
  const hash =
    namespaceHashes.get(node) ??
    node.runtime.cryptography.hmac(new Uint8Array(32), node.namespace).slice(0, 12)
  namespaceHashes.set(node, hash)
  return hash
}

/** Stored format: a key that no store could index is replaced by its hash. */
function toStoredKey({ options }: JobClient, key: string): string {
  if (key.length <= keyLengthMax) return key
  return `sha256:${options.node.runtime.cryptography.hmac(new Uint8Array(32), key)}`
}
