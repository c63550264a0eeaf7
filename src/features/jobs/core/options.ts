/**
 * The options that jobs and workflows share: their names, limits and defaults.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { requireTags } from '../../../core/options/tags.ts'
import type { JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import type { JobKind, JobStore, NewJob } from '../../../core/ports/jobs/job-store.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import { type Backoff, requireJitter } from '../../../core/resilience/backoff.ts'
import { requireRate } from '../../../core/resilience/limiter/rate.ts'
import type {
  AttemptOptions,
  BeginOptions,
  Debounce,
  JobBeginOptions,
  JobEnd,
  JobLimits,
  SharedOptions,
  Unique,
} from './types.ts'

const dayMs = 86_400_000
/** 100 years. */
export const durationMaxMs = 3_153_600_000_000

/** Spread them into `optionNames`. */
export const sharedOptionNames = {
  retainMs: true,
  retainFailedMs: true,
  retainedMax: true,
  retainedFailedMax: true,
  permits: true,
  rate: true,
  groups: true,
} as const
export const sharedAliases = {
  limiter: 'rate',
  removeOnComplete: 'retainMs',
  removeOnFail: 'retainFailedMs',
  globalConcurrency: 'permits',
} as const

/** The options of `begin` that both jobs and workflows accept. */
const beginNames = {
  id: true,
  priority: true,
  group: true,
  delayMs: true,
  dueAtMs: true,
  unique: true,
  debounce: true,
  tags: true,
} as const
const beginAliases = {
  jobId: 'id',
  workflowId: 'id',
  workflowID: 'id',
  idempotencyKey: 'id',
  key: 'group',
  delay: 'delayMs',
  runAt: 'dueAtMs',
  startAfter: 'dueAtMs',
  deduplication: 'unique',
  singletonKey: 'unique',
  jobKey: 'unique',
  labels: 'tags',
  searchAttributes: 'tags',
} as const
/** The options that a job accepts in `begin`, in `consume` and in its schedules. */
export const attemptNames = { attemptsMax: true, backoff: true, timeoutMs: true } as const
export const attemptAliases = {
  attempts: 'attemptsMax',
  retries: 'attemptsMax',
  retryLimit: 'attemptsMax',
  retryDelay: 'backoff',
  expireInSeconds: 'timeoutMs',
} as const

/** The options of `begin`, by kind. The compiler checks each list against its type. */
export const beginOptionNames: Readonly<Record<JobKind, OptionLists>> = {
  job: {
    names: { ...beginNames, ...attemptNames } satisfies Record<keyof JobBeginOptions, true>,
    aliases: { ...beginAliases, ...attemptAliases },
  },
  workflow: { names: beginNames satisfies Record<keyof BeginOptions, true>, aliases: beginAliases },
}

interface OptionLists {
  readonly names: Readonly<Record<string, true>>
  readonly aliases: Readonly<Record<string, string>>
}

const backoffNames = optionNames<Backoff>(
  { baseMs: true, capMs: true, jitter: true },
  { delay: 'baseMs', maxDelay: 'capMs' },
)
const uniqueNames = optionNames<Unique>({ key: true, until: true }, { id: 'key' })
const limitNames = optionNames<JobLimits>(
  { permits: true, rate: true },
  { concurrency: 'permits', limit: 'rate' },
)
const debounceNames = optionNames<Debounce>(
  { key: true, delayMs: true, delayMaxMs: true },
  { id: 'key', ttl: 'delayMs', period: 'delayMs', timeout: 'delayMaxMs' },
)

/** @param subject `job "export"`. @throws {InvalidArgumentError} */
export function checkSharedOptions(
  context: MisuseContext,
  subject: string,
  options: SharedOptions,
): void {
  const {
    retainMs = 0,
    retainFailedMs = 0,
    retainedMax = 0,
    retainedFailedMax = 0,
    groups,
  } = options
  requireInteger(`retainMs of ${subject}`, retainMs, 0, durationMaxMs)
  requireInteger(`retainFailedMs of ${subject}`, retainFailedMs, 0, durationMaxMs)
  requireInteger(`retainedMax of ${subject}`, retainedMax, 0, 10_000_000)
  requireInteger(`retainedFailedMax of ${subject}`, retainedFailedMax, 0, 10_000_000)
  checkLimits(subject, options)
  if (groups === undefined) return
  requireOptions(`groups of ${subject}`, groups)
  checkOptionNames(context, `groups of ${subject}`, groups, limitNames)
  checkLimits(`the groups of ${subject}`, groups)
}

/** A run is leased at each wake-up, and makes its calls in steps, so a quota for the run would count the wrong thing. */
export function refuseQuotas(subject: string, options: object): void {
  if ((options as { quotas?: unknown }).quotas === undefined) return
  throw new InvalidArgumentError(
    `${subject} has the option quotas, which only jobs have; put the call in a job with quotas, and start that with flow.run()`,
  )
}

function checkLimits(subject: string, { permits = 1, rate }: JobLimits): void {
  requireInteger(`permits of ${subject}`, permits, 1, 1_000_000)
  if (rate === undefined) return
  requireRate(`rate of ${subject}`, rate)
}

export function resolveRetainMs(options: SharedOptions, status: JobEnd<unknown>['status']): number {
  const { retainMs = dayMs, retainFailedMs = Math.max(retainMs, 14 * dayMs) } = options
  return status === 'failed' ? retainFailedMs : retainMs
}

/**
 * A retention above the default is stored with the job, so that a process without the definition, such as a console, does not
 * shorten it when it ends the job.
 */
export const retainMsToStore = ({ retainMs = 0 }: SharedOptions): number | undefined =>
  retainMs > dayMs ? retainMs : undefined

/** @throws {InvalidArgumentError} */
export function requireJobName(subject: string, name: string): void {
  requireText(subject, name, 100)
  requireKey(subject, name)
}

export const keyLengthMax = 200
/** The limit for a unique key, which is hashed if it is longer than `keyLengthMax`. */
const hashedKeyLengthMax = 8_192

/**
 * Validates an id, group or key. No store accepts a NUL character.
 * @throws {InvalidArgumentError}
 */
export function requireKey(subject: string, value: string, lengthMax: number = keyLengthMax): void {
  requireText(subject, value, lengthMax)
  requireNoNul(subject, value)
}

function requireNoNul(subject: string, value: string): void {
  if (!value.includes('\0')) return
  throw new InvalidArgumentError(`${subject} has a NUL character; expected text without one`)
}

/** Whether it is a string that `requireKey` refuses. `find` often gets its id from a URL, and such an id was never begun. */
export const isInvalidId = (id: string): boolean =>
  typeof id === 'string' &&
  (id.length > keyLengthMax || id.trim() === '' || id.includes('\0') || !id.isWellFormed())

/** A copy for the store, or `undefined` if there are no tags. A spread keeps `__proto__` as an ordinary name. */
export const copyTags = (tags: JobTags | undefined): JobTags | undefined =>
  tags === undefined || Object.keys(tags).length === 0 ? undefined : { ...tags }

/** @throws {CapabilityMissingError} there are tags, and the store would ignore them. */
export function requireTagSupport(store: JobStore, name: string, tags: JobTags | undefined): void {
  if (tags === undefined || store.output !== undefined) return
  throw new CapabilityMissingError(
    `"${name}" cannot use tags, because the driver of the port jobs does not store them; update that driver, or leave out the option tags`,
  )
}

/** @param use `workers() of job "export"`. @throws {CapabilityMissingError} */
export function requireAdmin({ admin }: JobStore, use: string): JobAdmin {
  if (admin !== undefined) return admin
  throw new CapabilityMissingError(
    `${use} needs a newer driver for the port jobs; update that driver`,
  )
}

/** @throws {CapabilityMissingError} the store would ignore an option of this job. */
export function requireOptionSupport(store: JobStore, name: string, job: NewJob): void {
  requireTagSupport(store, name, job.tags)
  if (job.unique !== undefined) requireAdmin(store, `the option unique of "${name}"`)
}

/** The end of the year 9999. A greater number is probably in microseconds. */
const timeMaxMs = 253_402_300_799_999

/** For `begin` and `reschedule`. @throws {InvalidArgumentError} */
export function checkTiming(
  subject: string,
  { priority, delayMs, dueAtMs }: Pick<BeginOptions, 'priority' | 'delayMs' | 'dueAtMs'>,
): void {
  if (priority !== undefined) requireInteger(`priority of ${subject}`, priority, 0, 1_000)
  if (delayMs !== undefined) requireInteger(`delayMs of ${subject}`, delayMs, 0, durationMaxMs)
  if (dueAtMs === undefined) return
  requireInteger(`dueAtMs of ${subject}`, dueAtMs, 0, timeMaxMs)
  if (delayMs !== undefined) throw conflictError(subject, 'delayMs and dueAtMs')
}

const conflictError = (subject: string, names: string, reason = ''): Error =>
  new InvalidArgumentError(`${subject} got both ${names}; expected only one${reason}`)

/** Checks the values; the caller checks the names. @throws {InvalidArgumentError} */
export function checkBeginOptions(
  context: MisuseContext,
  subject: string,
  options: BeginOptions,
): void {
  const { id, group, delayMs, dueAtMs, debounce, unique, tags } = options
  if (id !== undefined) requireKey(`id of ${subject}`, id)
  if (group !== undefined) requireKey(`group of ${subject}`, group)
  checkTiming(subject, options)
  if (tags !== undefined) requireTags(`tags of ${subject}`, tags)
  if (unique !== undefined) {
    requireObject(`unique of ${subject}`, unique)
    checkOptionNames(context, `unique of ${subject}`, unique, uniqueNames)
    requireKey(`unique.key of ${subject}`, unique.key, hashedKeyLengthMax)
    requireOneOf(`unique.until of ${subject}`, unique.until ?? 'ended', ['ended', 'started'])
  }
  if (debounce === undefined) return
  requireObject(`debounce of ${subject}`, debounce)
  checkOptionNames(context, `debounce of ${subject}`, debounce, debounceNames)
  requireKey(`debounce.key of ${subject}`, debounce.key)
  requireInteger(`debounce.delayMs of ${subject}`, debounce.delayMs, 1, durationMaxMs)
  const { delayMaxMs = durationMaxMs } = debounce
  requireInteger(`debounce.delayMaxMs of ${subject}`, delayMaxMs, debounce.delayMs, durationMaxMs)
  if (unique !== undefined) throw conflictError(subject, 'unique and debounce')
  if ((delayMs ?? dueAtMs) === undefined) return
  const other = delayMs === undefined ? 'dueAtMs' : 'delayMs'
  throw conflictError(subject, `${other} and debounce`, ', because debounce has a delay of its own')
}

/** For `begin` and `consume`. @throws {InvalidArgumentError} */
export function checkAttemptOptions(
  context: MisuseContext,
  subject: string,
  {
    attemptsMax,
    backoff,
    timeoutMs,
  }: { readonly [Name in keyof AttemptOptions]: AttemptOptions[Name] | undefined },
): void {
  if (attemptsMax !== undefined)
    requireInteger(`attemptsMax of ${subject}`, attemptsMax, 1, 1_000_000)
  if (timeoutMs !== undefined)
    requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, durationMaxMs)
  if (backoff === undefined) return
  if (typeof backoff === 'function') {
    throw new InvalidArgumentError(
      `backoff of ${subject} is a function, which cannot be stored; expected { baseMs, capMs }, or pass the function to consume()`,
    )
  }
  requireObject(`backoff of ${subject}`, backoff)
  checkOptionNames(context, `backoff of ${subject}`, backoff, backoffNames)
  requireInteger(`backoff.baseMs of ${subject}`, backoff.baseMs, 0, durationMaxMs)
  requireInteger(`backoff.capMs of ${subject}`, backoff.capMs, backoff.baseMs, durationMaxMs)
  requireJitter(`backoff.jitter of ${subject}`, backoff?.jitter)
}
