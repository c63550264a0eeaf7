/**
 * `job()`: background jobs with a status, progress and a stored result.
 */

import { SchemaMismatchError } from '../../errors.ts'
import { requireNode, requireOptions } from '../../ports/arguments.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { requireSchema } from '../../ports/schema.ts'
import { resolveUpgrades } from '../../ports/values/upgrades.ts'
import { requireVersioned } from '../../ports/versioned.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { jobCore } from '../core/core.ts'
import type { JobCore } from '../core/core-contract.ts'
import {
  checkSharedOptions,
  isImpossibleId,
  requireJobName,
  sharedAliases,
  sharedOptionNames,
} from '../core/options.ts'
import { followingAliases } from '../core/outbox/aliases.ts'
import { producer } from '../core/producer.ts'
import { targets } from '../core/targets.ts'
import { watchAll } from '../core/waiting/watch-all.ts'
import { bulkMethods, cancelJob, rescheduleJob, retryJob } from './commands.ts'
import { jobConsumer } from './consumer.ts'
import type { FoundJob, Job, JobOptions } from './contract.ts'
import { jobEmitter } from './events.ts'
import { historyOf, type JobEntry } from './history.ts'

const names = optionNames<JobOptions<unknown>>(
  { ...sharedOptionNames, schema: true, resultSchema: true, version: true, upgrade: true },
  { ...sharedAliases, concurrency: 'permits', result: 'resultSchema' },
)

/**
 * Defines a background job with at-least-once execution and exactly one recorded result. It connects when it is first used.
 *
 * A job is stored when `begin` resolves. If its handler throws or its process crashes, it is retried, so handlers must be
 * idempotent. Inputs and results keep `Date`, `bigint`, `Map`, `Set`, `Uint8Array` and `undefined`.
 *
 * @example
 * const exporting = job<{ month: string }, { rows: number }>(node, 'export')
 * exporting.consume(async ({ month }, { progress }) => {
 *   await progress({ month, percent: 50 })
 *   return { rows: 1_000 }
 * }, { concurrency: 4 })
 * const { id } = await exporting.begin({ month: '2026-11' })
 * const end = await exporting.wait(id)
 */
export function job<Payload = unknown, Result = unknown, Input = Payload>(
  node: HoldfastNode,
  name: string,
  options?: JobOptions<Payload, Result, Input>,
): Job<Payload, Result, Input>
export function job(
  node: HoldfastNode,
  name: string,
  options: JobOptions<unknown> = {},
): Job<unknown> {
  requireNode(node)
  requireJobName('name of the job', name)
  const subject = `job "${name}"`
  requireOptions(`options of the ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  checkSharedOptions(node, subject, options)
  requireVersioned(`the ${subject}`, options)
  requireSchema(`resultSchema of the ${subject}`, options.resultSchema)
  return node.part('background job', name, options, () => jobPart(node, name, options))
}

function jobPart(
  node: HoldfastNode,
  name: string,
  options: JobOptions<unknown>,
): Job<unknown> & Part {
  const core = jobCore({ ...options, node, name, kind: 'job' })
  const lifecycle = createLifecycle(core.subject, { close: core.close })
  const { methods, prepare, start } = producer(core, options)
  const events = jobEmitter(core)
  const cancel: Job<unknown>['cancel'] = (id, given) => cancelJob(core, id, given)
  let consumers = 0
  let upgrades: ReturnType<typeof resolveUpgrades> | undefined

  function upgrade(input: unknown, version: number): unknown {
    if (version === (options.version ?? 1)) return input
    upgrades ??= resolveUpgrades(node, `input of ${core.subject}`, options)
    const read = upgrades.get(version)
    if (read !== undefined) return read(input)
    throw new SchemaMismatchError(
      `input of ${core.subject} is stored in version ${version}, which this process does not know`,
    )
  }

  const part: Job<unknown> & Part = {
    name,
    ...methods,
    consume(handler, consumeOptions) {
      const consumer = jobConsumer(core, options, events, handler, consumeOptions)
      consumers += 1
      return node.part('job worker', `${name} ${consumers}`, {}, () => consumer)
    },
    on: events.on,
    find: followingAliases(core, (id) => find(core, id)) as Job<unknown>['find'],
    wait: core.wait,
    watch: core.watch as Job<unknown>['watch'],
    list: core.list as Job<unknown>['list'],
    watchAll: (watching) => watchAll(core, watching),
    stats: core.stats,
    history: core.history,
    workers: core.workers,
    cancel: followingAliases(core, cancel),
    retry: followingAliases(core, (id) => retryJob(core, id)),
    discard: followingAliases(core, core.discard),
    reschedule: followingAliases(core, (id, changes) =>
      rescheduleJob({ core, prepare }, id, changes),
    ),
    ...bulkMethods(core),
    pause: () => core.pause(true),
    resume: () => core.pause(false),
    ...lifecycle.running,
    start,
  }
  targets.set(part, { core, prepare, cancel, upgrade })
  return part
}

async function find(core: JobCore, id: string): Promise<FoundJob<unknown, unknown> | undefined> {
  const stored = isImpossibleId(id) ? undefined : await core.get(id)
  if (stored === undefined) return undefined
  const journal = stored.entries === 0 ? [] : (await core.journal(id)).slice(0, stored.entries)
  const entries = journal.map((entry) => core.values.readEntry(id, entry) as JobEntry)
  return { ...core.summaryOf(stored), ...historyOf(stored, entries) } as FoundJob<unknown, unknown>
}
