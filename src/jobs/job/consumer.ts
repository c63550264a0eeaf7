/**
 * `consume`: checks its options, and makes a worker whose work is one attempt.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireGiven, requireInteger, requireOptions, requireWork } from '../../ports/arguments.ts'
import type { Part } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { upgradesOf } from '../../ports/values/upgrades.ts'
import { type Backoff, checkJitter, requireBackoff } from '../../resilience/backoff.ts'
import { deadlines } from '../../runtime/lifecycle/deadlines.ts'
import type { JobCore } from '../core/core-contract.ts'
import { durationMaxMs } from '../core/options.ts'
import { jobWorker } from '../core/worker/worker.ts'
import { type AttemptPlan, attempt } from './attempt.ts'
import type { JobConsumeOptions, JobHandler, JobOptions } from './contract.ts'
import { isolationMsOf } from './crashes.ts'
import { handlerThreads } from './threads.ts'

const names = optionNames<JobConsumeOptions>(
  { concurrency: true, attemptsMax: true, backoff: true, timeoutMs: true, ttlMs: true },
  {
    attempts: 'attemptsMax',
    retries: 'attemptsMax',
    retryLimit: 'attemptsMax',
    retryDelay: 'backoff',
    lockDuration: 'ttlMs',
    holdMaxMs: 'timeoutMs',
  },
)
const backoffNames = optionNames<Backoff>(
  { baseMs: true, capMs: true, jitter: true },
  { delay: 'baseMs', maxDelay: 'capMs' },
)

/** @throws {InvalidArgumentError} */
export function jobConsumer(
  core: JobCore,
  definition: JobOptions<unknown>,
  given: JobHandler<unknown, unknown> | URL,
  options: JobConsumeOptions = {},
): Part {
  const { subject } = core
  const { node } = core.options
  const { clock, timers } = node.runtime
  if (typeof given === 'string') {
    throw new InvalidArgumentError(
      `handler of ${subject} is a string; expected a function, or new URL('./handler.js', import.meta.url)`,
    )
  }
  // Not `instanceof`: a URL can come from another realm, such as Jest's.
  const isModule = typeof given === 'object' && typeof given?.href === 'string'
  if (!isModule) requireWork(`handler of ${subject}`, given)
  requireOptions(`options of consume() of ${subject}`, options)
  checkOptionNames(node, `consume() of ${subject}`, options, names)
  const { concurrency = 1, attemptsMax = 10, ttlMs = 30_000, timeoutMs } = options
  const { backoff = { baseMs: 200, capMs: 60_000 } } = options
  requireInteger(`concurrency of ${subject}`, concurrency, 1, 10_000)
  requireInteger(`attemptsMax of ${subject}`, attemptsMax, 1, 1_000_000)
  requireInteger(`ttlMs of ${subject}`, ttlMs, 100, 86_400_000)
  if (timeoutMs !== undefined)
    requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, durationMaxMs)
  requireGiven(`backoff of ${subject}`, backoff)
  checkOptionNames(node, `backoff of ${subject}`, backoff, backoffNames)
  requireBackoff(backoff)
  checkJitter(node, `backoff of ${subject}`, backoff)

  const threads = isModule ? handlerThreads(node, core.options.name, given as URL) : undefined
  const handler = threads ?? (given as JobHandler<unknown, unknown>)
  const timeouts = deadlines(clock, timers, { areFixed: true })
  const upgrades = upgradesOf(core.options.node, `input of ${core.subject}`, definition)
  const plan: AttemptPlan = {
    core,
    definition,
    upgrades,
    handler,
    attemptsMax,
    backoff,
    timeoutMs,
    timeouts,
  }
  return jobWorker(core, {
    concurrency,
    ttlMs,
    attemptsMax,
    work: (claim) => attempt(plan, claim),
    isolationMs: ({ job }) => isolationMsOf(core, job, attemptsMax),
    open: threads?.check,
    async close() {
      timeouts.close()
      await threads?.close()
    },
  })
}
