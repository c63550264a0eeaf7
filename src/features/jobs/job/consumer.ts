/**
 * Implements `consume`: validates its options, and creates a worker that runs one attempt for each job it leases.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireHandler, requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { Part } from '../../../core/ports/node.ts'
import { createDeadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import { resolveUpgrades } from '../../../core/values/upgrades.ts'
import type { JobClient } from '../core/internal-types.ts'
import { attemptAliases, attemptNames, checkAttemptOptions } from '../core/options.ts'
import { createWorker, type JobWorker } from '../core/worker/worker.ts'
import { runAttempt } from './attempt.ts'
import type { ConsumerConfig, JobEmitter } from './consumer-config.ts'
import { beforeRetry, readLastFailedAttempt } from './crashes.ts'
import { defaultBackoff } from './failure.ts'
import { readQuotas } from './quotas.ts'
import { createHandlerThreads } from './threads.ts'
import type { JobConsumeOptions, JobHandler, JobOptions } from './types.ts'

const names = optionNames<JobConsumeOptions>(
  { concurrency: true, ...attemptNames, crashesMax: true, ttlMs: true },
  {
    ...attemptAliases,
    lockDuration: 'ttlMs',
    holdMaxMs: 'timeoutMs',
    maxStalledCount: 'crashesMax',
    backoffStrategy: 'backoff',
  },
)

/** The failure of a child can undo its parent's work, so it is retried for as long as a step is. */
const childAttemptsMax = 30

/** @throws {InvalidArgumentError} */
export function createConsumer(
  client: JobClient,
  definition: JobOptions<unknown>,
  events: JobEmitter,
  handlerOrUrl: JobHandler<unknown, unknown> | URL,
  options: JobConsumeOptions = {},
): Part & JobWorker {
  const { subject } = client
  const { node } = client.options
  const { clock, timers } = node.runtime
  if (typeof handlerOrUrl === 'string') {
    throw new InvalidArgumentError(
      `handler of ${subject} is a string; expected a function, or new URL('./handler.js', import.meta.url)`,
    )
  }
  // Not `instanceof`: a URL can come from another realm, such as Jest's.
  const isModule = typeof handlerOrUrl === 'object' && typeof handlerOrUrl?.href === 'string'
  if (!isModule) requireHandler(`handler of ${subject}`, handlerOrUrl)
  requireOptions(`options of consume() of ${subject}`, options)
  checkOptionNames(node, `consume() of ${subject}`, options, names)
  const { concurrency = 1, attemptsMax = 10, ttlMs = 30_000, timeoutMs } = options
  const { backoff = defaultBackoff, crashesMax } = options
  requireInteger(`concurrency of ${subject}`, concurrency, 1, 10_000)
  requireInteger(`ttlMs of ${subject}`, ttlMs, 100, 86_400_000)
  if (crashesMax !== undefined) requireInteger(`crashesMax of ${subject}`, crashesMax, 0, 1_000)
  const backoffOptions = typeof backoff === 'function' ? undefined : backoff
  checkAttemptOptions(node, subject, { attemptsMax, timeoutMs, backoff: backoffOptions })

  const threads = isModule
    ? createHandlerThreads(node, client.options.name, handlerOrUrl as URL)
    : undefined
  const handler = threads ?? (handlerOrUrl as JobHandler<unknown, unknown>)
  const timeouts = createDeadlines(clock, timers, { areFixed: true })
  const upgrades = resolveUpgrades(definition)
  const config: ConsumerConfig = {
    client,
    definition,
    upgrades,
    handler,
    spanName: `process ${client.options.name}`,
    events,
    crashesMax,
    attemptsMax,
    backoff,
    timeoutMs,
    timeouts,
  }
  return createWorker(client, {
    concurrency,
    ttlMs,
    attemptsMax,
    childAttemptsMax: options.attemptsMax === undefined ? childAttemptsMax : undefined,
    versions: () => [{ version: definition.version ?? 1 }],
    work: (claim, failure) => runAttempt(config, claim, failure),
    quotasOf: definition.quotas && ((claim) => readQuotas(config, claim)),
    lastFailedAttempt: (job) => readLastFailedAttempt(client, job),
    beforeRetry: (claim) => beforeRetry(config, claim),
    open: threads?.check,
    async close() {
      timeouts.close()
      await threads?.close()
    },
  })
}
