/**
 * `job()`: background jobs with a status, progress and a stored result.
 */

import { SchemaMismatchError } from '../../../core/errors/errors.ts'
import { requireFunction, requireNode, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { requireSchema } from '../../../core/values/schema.ts'
import { resolveUpgrades } from '../../../core/values/upgrades.ts'
import { requireVersioned } from '../../../core/values/versioned.ts'
import type { JobClient } from '../core/internal-types.ts'
import { createJobClient } from '../core/job-client.ts'
import {
  checkSharedOptions,
  isInvalidId,
  requireJobName,
  sharedAliases,
  sharedOptionNames,
} from '../core/options.ts'
import { withAliasFallback } from '../core/outbox/aliases.ts'
import { pauseName, resumeName } from '../core/pause.ts'
import { createProducer } from '../core/producer.ts'
import { targets } from '../core/targets.ts'
import type { PauseOptions } from '../core/types.ts'
import { watchAll } from '../core/waiting/watch-all.ts'
import { cancelJob, createBulkMethods, rescheduleJob, retryJob } from './commands.ts'
import { createConsumer } from './consumer.ts'
import { createJobEmitter, markListenersStale } from './events.ts'
import { type JobEntry, summarizeJournal } from './journal.ts'
import type { FoundJob, Job, JobOptions } from './types.ts'

const names = optionNames<JobOptions<unknown>>(
  {
    ...sharedOptionNames,
    schema: true,
    resultSchema: true,
    version: true,
    upgrade: true,
    quotas: true,
  },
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
  if (options.quotas !== undefined) requireFunction(`quotas of the ${subject}`, options.quotas)
  markListenersStale(node, name)
  return node.part('background job', name, options, () => createJob(node, name, options))
}

function createJob(
  node: HoldfastNode,
  name: string,
  options: JobOptions<unknown>,
): Job<unknown> & Part {
  const client = createJobClient({ ...options, node, name, kind: 'job', upgradeInput: upgrade })
  const lifecycle = createLifecycle(client.subject, { close: client.close })
  const { methods, prepare, start } = createProducer(client, options)
  const events = createJobEmitter(client)
  const cancel: Job<unknown>['cancel'] = (id, cancelOptions) => cancelJob(client, id, cancelOptions)
  const { ordered } = client.writes
  let consumerCount = 0
  let upgrades: ReturnType<typeof resolveUpgrades> | undefined

  function upgrade(input: unknown, version: number): unknown {
    if (version === (options.version ?? 1)) return input
    upgrades ??= resolveUpgrades(options)
    const convert = upgrades.get(version)
    if (convert !== undefined) return convert(input)
    throw new SchemaMismatchError(
      `input of ${client.subject} is stored in version ${version}, which this process does not know`,
    )
  }

  const part: Job<unknown> & Part = {
    name,
    ...methods,
    consume(handler, consumeOptions) {
      const consumer = createConsumer(client, options, events, handler, consumeOptions)
      consumerCount = node.singleton ? 1 : consumerCount + 1
      return node.part('job worker', `${name} ${consumerCount}`, {}, () => consumer)
    },
    on: events.on,
    find: withAliasFallback(client, (id) => find(client, id)) as Job<unknown>['find'],
    wait: client.wait,
    watch: client.watch as Job<unknown>['watch'],
    list: client.list as Job<unknown>['list'],
    watchAll: (watchOptions) => watchAll(client, watchOptions),
    count: (filter) => client.count(filter),
    stats: client.stats,
    history: client.history,
    workers: client.workers,
    cancel: ordered(withAliasFallback(client, cancel)),
    retry: ordered(withAliasFallback(client, (id) => retryJob(client, id))),
    discard: ordered(withAliasFallback(client, client.discard)),
    reschedule: withAliasFallback(client, (id, changes) =>
      rescheduleJob({ client, prepare }, id, changes),
    ),
    ...createBulkMethods(client),
    pause: (timing?: PauseOptions) => pauseName(client, timing),
    resume: () => resumeName(client),
    ...lifecycle.running,
    start,
  }
  targets.set(part, { client, version: options.version ?? 1, prepare, cancel, upgrade })
  return part
}

async function find(
  client: JobClient,
  id: string,
): Promise<FoundJob<unknown, unknown> | undefined> {
  const stored = isInvalidId(id) ? undefined : await client.get(id)
  if (stored === undefined) return undefined
  const journal = stored.entries === 0 ? [] : (await client.journal(id)).slice(0, stored.entries)
  const entries = journal.map((entry) => client.values.decodeEntry(id, entry) as JobEntry)
  return { ...client.toSummary(stored), ...summarizeJournal(stored, entries) } as FoundJob<
    unknown,
    unknown
  >
}
