/**
 * The outbox's destination for jobs of every name, also those that this process has not defined.
 */
import { senders } from '../../../messaging/dispatch/senders.ts'
import { messageOptionNames } from '../../../messaging/queue/message-options.ts'
import { payloadsOf } from '../../../messaging/queue/payloads.ts'
import type { JobKind, NewJob } from '../../../ports/jobs/job-store.ts'
import type { HoldfastNode, Part } from '../../../ports/node.ts'
import { createLifecycle } from '../../../runtime/lifecycle/lifecycle.ts'
import { jobCore, statusesOf } from '../core.ts'
import type { JobCore } from '../core-contract.ts'
import { merged, pagesOf } from '../listing.ts'
import { type JobMeta, metaOf } from '../values.ts'
import { type AliasWriter, aliasWriter, canStoreAliases } from './aliases.ts'

/** Stored: the name of the outbox, and of the part that takes its messages. */
export const outboxName = 'holdfast-jobs'
/** Stored: the name of the part that takes jobs with tags or a unique key. */
const extendedName = 'holdfast-jobs-2'

/** Stored in the outbox. */
export interface Relayed {
  readonly name: string
  readonly kind: JobKind
  readonly job: NewJob
  readonly atMs: number
  /**
   * Identifies this message, which an id that the caller chose does not. Only debounced and unique jobs have it, and release
   * 0.3 does not write it.
   */
  readonly delivery?: string
}

export interface Inlet extends Part {
  readonly name: string
  send(relayed: Relayed): Promise<{ readonly id: string }>
}

/** How far the search for an interrupted delivery goes. */
const search = { jobsMax: 2_000, skewMs: 60_000 } as const

export function inletOf(node: HoldfastNode): Inlet {
  return node.part('job-inlet', outboxName, {}, () => {
    const cores = new Map<string, JobCore>()
    const aliases = aliasWriter(node)
    const close = (reason: Error): unknown =>
      Promise.all([...cores.values()].map((core) => core.close(reason)))
    return asDestination(node, {
      name: outboxName,
      ...createLifecycle('the relay of jobs', { close }).running,
      send(relayed) {
        const { name, kind, job, atMs } = relayed
        const core = cores.get(name) ?? jobCore({ node, name, kind })
        cores.set(name, core)
        if (job.debounce !== undefined) return addKeyed(core, aliases, relayed)
        // A delay counts from `beginIn`. That of a debounced job starts again with each repeat anyway.
        const ageMs = Math.max(0, Math.round(node.runtime.clock.wallMs()) - atMs)
        const due = { ...job, delayMs: Math.max(0, job.delayMs - ageMs) }
        return job.unique ? addKeyed(core, aliases, { ...relayed, job: due }) : core.add(due)
      },
    })
  })
}

/** A relay of release 0.3 would drop tags and unique keys. It does not know this destination, so it leaves these jobs to a newer process. */
export function extendedInletOf(node: HoldfastNode): Inlet {
  const { send } = inletOf(node)
  return node.part('job-inlet', extendedName, {}, () =>
    asDestination(node, {
      name: extendedName,
      ...createLifecycle('the relay of jobs with tags or keys', { close() {} }).running,
      send,
    }),
  )
}

function asDestination(node: HoldfastNode, inlet: Inlet): Inlet {
  senders.set(inlet, {
    payloads: payloadsOf(node, 'a job in the outbox', {}),
    optionNames: messageOptionNames,
  })
  return inlet
}

/**
 * Adds a debounced or unique job. If the job was merged into another, the store cannot recognize a redelivery, which would
 * restore an old input or run the job again. The alias therefore also serves as the delivery's idempotency record: it is
 * reserved before the job is added, and completed afterwards.
 */
async function addKeyed(
  core: JobCore,
  aliases: AliasWriter,
  { name, job, atMs, delivery }: Relayed,
): Promise<{ readonly id: string }> {
  const { node } = core.options
  const hasAliases = canStoreAliases(node)
  if (delivery === undefined || !hasAliases) {
    const { id } = await core.add(job)
    if (id === job.id) return { id }
    if (hasAliases) await aliases.set(name, job.id, id)
    else node.observer.event('jobAliasNotStored', { name, id: job.id, into: id })
    return { id }
  }
  const { version, earlier } = await aliases.reserve(name, delivery)
  if (earlier?.to !== undefined) return { id: earlier.to }
  const meta = JSON.stringify({ ...metaOf(job.meta), delivery } satisfies JobMeta)
  const id =
    (earlier && (await findDelivered(core, delivery, atMs))) ??
    (await core.add({ ...job, meta })).id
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
  core: JobCore,
  delivery: string,
  atMs: number,
): Promise<string | undefined> {
  const { node, name, kind } = core.options
  const options = { fromMs: Math.max(0, atMs - search.skewMs), limit: search.jobsMax }
  const pages = pagesOf(node, core.subject, statusesOf[kind], options)
  for await (const { id, meta } of merged(await core.open(), name, pages, options)) {
    if (meta.includes(`"delivery":"${delivery}"`)) return id
  }
  return undefined
}
