/**
 * The outbox's destination for jobs of every name, also those that this process has not defined.
 *
 * `beginIn` writes a job to the outbox in the user's transaction, and the relay later passes it to `send` here. A *delivery* is
 * one such message. The relay repeats a delivery after a crash, and the repeat must not add a second job:
 * - A plain job is recognized by its id (`addOnce`).
 * - A debounced or unique job may be merged into a job with another id, so an *alias* records where it went (`aliases.ts`).
 *
 * A *group* stands for messages with one key that had all committed before the first of them was sent.
 */
import { KeyReusedError } from '../../../../core/errors/errors.ts'
import type { JobKind, NewJob } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode, Part } from '../../../../core/ports/node.ts'
import { createLifecycle } from '../../../../core/runtime/lifecycle/lifecycle.ts'
import { senders } from '../../../messaging/dispatch/senders.ts'
import { messageOptionNames } from '../../../messaging/queue/message-options.ts'
import { createPayloads } from '../../../messaging/queue/payloads.ts'
import type { JobClient } from '../internal-types.ts'
import { createJobClient, statusesByKind } from '../job-client.ts'
import { listMerged, toPageRequests } from '../listing.ts'
import { type JobMeta, parseMeta } from '../values.ts'
import { type AliasWriter, canStoreAliases, createAliasWriter } from './aliases.ts'
import { outboxName } from './pending-rows.ts'

/** Stored: the name of the part that takes jobs with tags or a unique key. */
const extendedName = 'holdfast-jobs-2'

/** Stored in the outbox. */
export interface RelayedJob {
  readonly name: string
  readonly kind: JobKind
  readonly job: NewJob
  readonly atMs: number
  /** Identifies this message, which an id that the caller chose does not. Absent in rows of 0.3. */
  readonly delivery?: string
}

export interface JobDestination extends Part {
  readonly name: string
  /** As `SenderInternals.sendInGroup`. */
  send(relayed: RelayedJob, group?: object, ageMs?: number): Promise<{ readonly id: string }>
}

/** How far the search for an interrupted delivery goes. */
const search = { jobsMax: 2_000, skewMs: 60_000 } as const

export function getDestination(node: HoldfastNode): JobDestination {
  return node.part('job-inlet', outboxName, {}, () => {
    const clients = new Map<string, JobClient>()
    const aliases = createAliasWriter(node)
    const close = (reason: Error): unknown =>
      Promise.all([...clients.values()].map((client) => client.close(reason)))
    const send: JobDestination['send'] = (relayed, group, ageMs = 0) => {
      const { name, kind, job } = relayed
      const client = clients.get(name) ?? createJobClient({ node, name, kind })
      clients.set(name, client)
      if (job.debounce !== undefined) return addDeduplicated(client, aliases, relayed)
      // A delay counts from `beginIn`. That of a debounced job starts again with each repeat anyway.
      const due = { ...job, delayMs: Math.max(0, Math.round(job.delayMs - ageMs)) }
      return job.unique
        ? addDeduplicated(client, aliases, { ...relayed, job: due }, group)
        : addOnce(client, { ...relayed, job: due })
    }
    return registerDestination({
      name: outboxName,
      ...createLifecycle('the relay of jobs', { close }).running,
      send,
    })
  })
}

/** Relays the rows in which releases 0.4 to 0.6 stored jobs with tags or a unique key. */
export function getExtendedDestination(node: HoldfastNode): JobDestination {
  const { send } = getDestination(node)
  return node.part('job-inlet', extendedName, {}, () =>
    registerDestination({
      name: extendedName,
      ...createLifecycle('the relay of jobs with tags or keys', { close() {} }).running,
      send,
    }),
  )
}

function registerDestination(destination: JobDestination): JobDestination {
  senders.set(destination, {
    payloads: createPayloads('a job in the outbox', {}),
    optionNames: messageOptionNames,
    sendInGroup: (relayed, group, ageMs) => destination.send(relayed as RelayedJob, group, ageMs),
  })
  return destination
}

const withDelivery = (job: NewJob, delivery: string | undefined): NewJob => ({
  ...job,
  meta: JSON.stringify({ ...parseMeta(job.meta), ...(delivery && { delivery }) } satisfies JobMeta),
})

/**
 * The store accepts a repeated id only with the same input. If the job was rescheduled with another input between two tries of
 * a delivery, the repeat is refused, and `meta.delivery` shows that the stored job is its own.
 */
async function addOnce(
  client: JobClient,
  { job, delivery }: RelayedJob,
): Promise<{ readonly id: string }> {
  try {
    return await client.add(withDelivery(job, delivery))
  } catch (error) {
    if (!(error instanceof KeyReusedError) || delivery === undefined) throw error
    const stored = await client.getStored(job.id)
    if (stored === undefined || parseMeta(stored.meta).delivery !== delivery) throw error
    return stored
  }
}

/**
 * By group, the id of the unique job that it has added. The later messages of the group had committed by then, so they are
 * duplicates of that job, even if it has ended before they are sent.
 */
const uniqueJobs = new WeakMap<object, string>()

/**
 * Adds a debounced or unique job. If the job was merged into another, the store cannot recognize a redelivery, which would
 * restore an old input or run the job again. The alias therefore also serves as the delivery's idempotency record: it is
 * reserved before the job is added, and completed afterwards.
 */
async function addDeduplicated(
  client: JobClient,
  aliases: AliasWriter,
  { name, job, atMs, delivery }: RelayedJob,
  group?: object,
): Promise<{ readonly id: string }> {
  const { node } = client.options
  const hasAliases = canStoreAliases(node)
  async function add(added: NewJob): Promise<string> {
    const earlier = group && uniqueJobs.get(group)
    if (earlier !== undefined) return earlier
    const { id, isNew } = await client.add(added)
    if (group !== undefined && isNew) uniqueJobs.set(group, id)
    return id
  }
  // Without a delivery id or a store for aliases, a repeat cannot be recognized.
  if (delivery === undefined || !hasAliases) {
    const id = await add(job)
    if (id === job.id) return { id }
    if (hasAliases) await aliases.set(name, job.id, id)
    else node.observer.event('jobAliasNotStored', { name, id: job.id, into: id })
    return { id }
  }
  // There are three cases. Without `earlier`, this is the first try. With `earlier.to`, an earlier try has finished. Otherwise
  // one was interrupted, before or after it added the job, so the job is searched for first.
  const { version, earlier } = await aliases.reserve(name, delivery)
  if (earlier?.to !== undefined) return { id: earlier.to }
  const id =
    (earlier && (await findDelivered(client, delivery, atMs))) ??
    (await add(withDelivery(job, delivery)))
  // An id that the caller chose needs an alias of its own. It is stored first, because a repeat stops at the delivery's alias.
  if (job.id !== delivery && job.id !== id) await aliases.set(name, job.id, id)
  await aliases.set(name, delivery, id, version)
  return { id }
}

/**
 * Finds the job of a delivery that crashed before it completed its alias. Messages with one debounce key are relayed in order,
 * so no later one has replaced `meta`. Missing a job that is still delayed is harmless, because adding it again changes
 * nothing.
 */
async function findDelivered(
  client: JobClient,
  delivery: string,
  atMs: number,
): Promise<string | undefined> {
  const { node, name, kind } = client.options
  const options = { fromMs: Math.max(0, atMs - search.skewMs), limit: search.jobsMax }
  const pages = toPageRequests(node, client.subject, statusesByKind[kind], options)
  for await (const { id, meta } of listMerged(await client.open(), name, pages, options)) {
    if (meta.includes(`"delivery":"${delivery}"`)) return id
  }
  return undefined
}
