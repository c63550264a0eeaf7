/**
 * Implements `fork`: a new run whose journal is a copy of another's, up to one call. The journal is written in chunks, so the
 * run is added with the maximum delay and promoted once the copy is complete. A repeated call with the same id resumes the
 * copy.
 */

import { errorMessage } from '../../../errors/describe-error.ts'
import { InvalidArgumentError, KeyReusedError, OutcomeUnknownError } from '../../../errors.ts'
import type { JournalEntry, StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { durationMaxMs } from '../../core/options.ts'
import { resolveAlias } from '../../core/outbox/aliases.ts'
import { prepareJob } from '../../core/producer.ts'
import { parseMeta, versionOf } from '../../core/values.ts'
import type { Entry } from '../replay/entries.ts'
import type { ForkOptions } from '../types.ts'
import { type CopiedEntry, findForkCall, selectForkEntries, tagsAt } from './fork-history.ts'
import { readHistory } from './view.ts'

const chunkEntriesMax = 500
const chunkLengthMax = 1_000_000

export async function forkRun(
  client: JobClient,
  idOrAlias: string,
  options: ForkOptions,
): Promise<string> {
  const { node, name: workflow } = client.options
  const stored = await client.get(idOrAlias)
  const id = stored?.id ?? (await resolveAlias(client, idOrAlias)) ?? idOrAlias
  const origin = stored ?? (await client.getStored(id))
  if (origin === undefined) {
    throw new InvalidArgumentError(
      `${client.subject} has no id "${id}": it was never begun, or is no longer retained`,
    )
  }
  const history = await readHistory(client, id)
  const call = findForkCall(`run "${id}" of ${client.subject}`, history, options)
  const cut = call.firstAt
  const meta = parseMeta(origin.meta)
  const { timeoutMs } = meta
  const forked: Entry = {
    type: 'forked',
    id,
    parentId: history.fork?.parentId ?? meta.parent?.id,
    isStrict: history.isStrict ?? meta.isStrict === true,
    deadlineAtMs: timeoutMs && Math.floor(node.runtime.clock.wallMs()) + timeoutMs,
  }
  const copy = [...selectForkEntries(client, origin, history, call), { entry: forked }]
  const forkOf = `${id}@${origin.createdAtMs}:${cut}`
  const { group, priority } = origin
  const tags = tagsAt(history, cut) ?? origin.tags
  const job = prepareJob(
    client,
    client.values.decodeInput(origin),
    {
      priority,
      delayMs: durationMaxMs,
      ...(options.id !== undefined && { id: options.id }),
      ...(group !== '' && { group }),
      ...(tags && { tags }),
    },
    { version: versionOf(meta), timeoutMs, forkOf },
  )
  const entries = copy.map(({ entry, key }) =>
    client.values.encodeEntry(job.id, 'an entry', entry, key),
  )
  const existing = (await client.add(job)).isNew ? undefined : await client.get(job.id)
  if (existing !== undefined && parseMeta(existing.meta).forkOf !== forkOf) {
    throw new KeyReusedError(`${client.subject} already has another run with the id "${job.id}"`, {
      details: { id: job.id },
    })
  }
  if (existing !== undefined && existing.status !== 'delayed') return job.id
  await copyJournal(client, job.id, copy, entries, existing).catch((cause: unknown) => {
    const message = `the fork "${job.id}" may be incomplete, and then does not start; fork again with this id: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause, details: { id: job.id } })
  })
  node.observer.event('workflowOperated', { workflow, id, command: 'fork' })
  return job.id
}

/** @param existing the run, if an earlier call has added it. */
async function copyJournal(
  client: JobClient,
  id: string,
  copy: readonly CopiedEntry[],
  entries: readonly JournalEntry[],
  existing: StoredJob | undefined,
): Promise<void> {
  const from = ['delayed'] as const
  let isShared = existing !== undefined
  for (let seen = existing?.entries ?? 0; seen < entries.length; ) {
    const result = await client.write({ id, from, seen, entries: nextChunk(entries, seen) })
    if (result.outcome === 'absent' || result.outcome === 'refused') return
    isShared ||= result.outcome !== 'applied'
    seen = result.entries
  }
  // Another call may have copied a part. Anything else in between would shift the positions.
  const stored = isShared ? await client.journal(id) : []
  const typeAt = (at: number): string =>
    (client.values.decodeEntry(id, stored[at] as JournalEntry) as Entry).type
  if (isShared && copy.some(({ entry }, at) => typeAt(at) !== entry.type))
    throw new Error('it got a signal before it was complete, so cancel and discard it first')
  await client.write({ id, from, move: { to: 'promote' } })
}

function nextChunk(entries: readonly JournalEntry[], from: number): readonly JournalEntry[] {
  const chunk: JournalEntry[] = []
  let length = 0
  for (const entry of entries.slice(from, from + chunkEntriesMax)) {
    length += entry.value.length
    if (length > chunkLengthMax && chunk.length > 0) break
    chunk.push(entry)
  }
  return chunk
}
