/**
 * Notifies a workflow run that its child has ended. The two may be on different servers, so this takes two writes: a keyed
 * entry in the parent's journal, and then the child's move from `reporting` to `ended`. Both are idempotent. If a child stays
 * `reporting`, the store hands it to a worker, which repeats them.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import type { WriteResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobKind, JobStore } from '../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { isRefusedValue } from '../../../core/primitives/calls/batcher.ts'
import { toStorableError } from './store/refusal.ts'
import { createNameClient, type NameClient } from './store/store-client.ts'
import {
  type ChildEntry,
  createJobValues,
  type JobValues,
  parseMeta,
  toJobError,
  toJournalError,
} from './values.ts'

/** Never rejects: a failure is reported and gives `false`, and a worker of the child's name tries again. */
export type ParentNotifier = (
  child: Pick<StoredJob, 'id' | 'meta' | 'status' | 'result'>,
) => Promise<boolean>

/** Stored: distinguishes the ends of a child that is retried or resumed, which also appends to its journal. */
export const endIdOf = ({ changedAtMs, entries }: StoredJob): string => `${changedAtMs}.${entries}`

/**
 * Stored: the key of an end that may follow the child's first. It completes the parent's call if a repair has reopened that.
 * Otherwise it keeps the result for the parent's own `retry`, by which time the child may have expired.
 */
export const laterEndKey = (child: StoredJob): string => `again@${endIdOf(child)}:${child.id}`

/** Release 0.4 wrote `again:ID`, and only for a completed job. */
export function parseLaterEndKey(key: string): { childId: string; endId: string } | undefined {
  const [, endId = 'completed', childId] = /^again(?:@([\d.]+))?:(.*)$/s.exec(key) ?? []
  return childId === undefined ? undefined : { childId, endId }
}

/** A run's error is stored in the form that earlier releases read from a journal. */
const forOlderParents = (end: ChildEntry['end']): ChildEntry['end'] =>
  end.status === 'failed' ? { ...end, error: toJournalError(end.error) } : end

export function createParentNotifier(
  { node, name, kind }: Readonly<{ node: HoldfastNode; name: string; kind: JobKind }>,
  open: () => Promise<JobStore>,
  children: { readonly values: JobValues; readonly write: NameClient['write'] },
): ParentNotifier {
  const parents = new Map<string, typeof children>()

  function getParentClient(parent: string): typeof children {
    const client = parents.get(parent) ?? {
      values: createJobValues(node.encryption, parent, `workflow "${parent}"`),
      write: createNameClient(node, open, parent).write,
    }
    parents.set(parent, client)
    return client
  }

  return async (child) => {
    try {
      const { parent } = parseMeta(child.meta)
      if (parent !== undefined) {
        const { id } = parent
        const { values, write } = getParentClient(parent.name)
        const atMs = Math.floor(node.runtime.clock.wallMs())
        const append = async (end: ChildEntry['end'], key: string): Promise<WriteResult> => {
          const ended: ChildEntry = { type: 'child', key, end, atMs }
          const entry = values.encodeEntry(id, `result of the child "${child.id}"`, ended, key)
          const entries = [entry]
          const woken = await write({ id, entries, move: { to: 'wake' } })
          if (woken.outcome !== 'refused') return woken
          // The parent has ended. Unless it has completed, it needs a result if it is resumed or forked after this child has expired.
          if (woken.status === 'completed' || end.status !== 'completed') return woken
          const kept = await write({ id, entries, from: [woken.status], evenIfEnded: true })
          // A second refusal means that it has been resumed just now.
          return kept.outcome === 'refused' ? write({ id, entries, move: { to: 'wake' } }) : kept
        }
        const report = (ended: typeof child, key: string): Promise<WriteResult> => {
          const end = children.values.decodeEnd(ended)
          return append(kind === 'workflow' ? forOlderParents(end) : end, key).catch(
            (cause: unknown) => {
              if (!isRefusedValue(cause)) throw cause
              const error = toJobError(
                toStorableError('the result of a child that has ended', cause),
              )
              return append({ status: 'failed', error }, key)
            },
          )
        }
        // The parent has an end of this child already. Either this call is a repeat, or the child was retried and has ended again.
        if ((await report(child, parent.key)).outcome === 'repeated') {
          const [current] = await (await open()).get(name, [child.id])
          if (current?.state !== 'reporting') return true
          await report(current, laterEndKey(current))
        }
      }
      await children.write({ id: child.id, move: { to: 'reported' } })
      return true
    } catch (error) {
      node.observer.event('jobParentNotTold', { name, id: child.id, ...errorFields(error) })
      return false
    }
  }
}
