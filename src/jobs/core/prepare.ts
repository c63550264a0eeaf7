/**
 * Turns an input and the options of `begin` into the job that the store adds.
 */
import { creationContext } from '../../observability/tracing/propagation.ts'
import type { NewJob } from '../../ports/jobs/job-store.ts'
import type { BeginExtras, JobClient } from './internal-types.ts'
import {
  checkAttemptOptions,
  checkBeginOptions,
  copyTags,
  durationMaxMs,
  keyLengthMax,
  retainMsToStore,
} from './options.ts'
import type { JobBeginOptions } from './types.ts'
import type { JobMeta } from './values.ts'

export function prepareJob(
  core: JobClient,
  input: unknown,
  options: JobBeginOptions,
  extras: BeginExtras = {},
): NewJob {
  const { node, name, kind } = core.options
  const isRun = kind === 'workflow'
  checkBeginOptions(node, core.subject, options)
  if (!isRun) checkAttemptOptions(node, core.subject, options)
  const { id = node.runtime.random.id('job'), group = '', priority = 0 } = options
  const { dueAtMs, debounce, unique } = options
  const { version = 1, parent, forkOf } = extras
  const { attemptsMax, backoff }: JobBeginOptions = isRun ? {} : options
  const { timeoutMs } = isRun ? extras : options
  const nowMs = (): number => Math.floor(node.runtime.clock.wallMs())
  const delayMs =
    dueAtMs === undefined
      ? (debounce?.delayMs ?? options.delayMs ?? 0)
      : Math.max(0, dueAtMs - nowMs())
  const encodedInput = core.values.encodeInput(debounce === undefined ? id : undefined, input)
  const trace = creationContext(node.observer, name, id)
  const hasAttemptOptions = (attemptsMax ?? backoff ?? timeoutMs) !== undefined
  const meta = JSON.stringify({
    traceparent: trace?.traceparent,
    tracestate: trace?.tracestate,
    version: hasAttemptOptions ? -version : version === 1 ? undefined : version,
    isStrict: isRun || undefined,
    attemptsMax,
    backoff: backoff && { baseMs: backoff.baseMs, capMs: backoff.capMs, jitter: backoff.jitter },
    timeoutMs,
    deadlineAtMs: isRun ? timeoutMs && nowMs() + delayMs + timeoutMs : undefined,
    salt: isRun ? node.runtime.runSalt?.() : undefined,
    forkOf,
    parent,
    isDebounced: debounce && true,
    retainMs: retainMsToStore(core.options),
    retainFailedMs: isRun ? core.options.retainFailedMs : undefined,
  } satisfies Record<Exclude<keyof JobMeta, 'delivery'>, unknown>)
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
    unique: unique && { key: toStoredKey(core, unique.key), until: unique.until ?? 'ended' },
    entry: extras.entry?.(id),
    tags: copyTags(options.tags),
  }
}

/** Stored format: a key that no store could index is replaced by its hash. */
function toStoredKey({ options }: JobClient, key: string): string {
  if (key.length <= keyLengthMax) return key
  return `sha256:${options.node.runtime.cryptography.hmac(new Uint8Array(32), key)}`
}
