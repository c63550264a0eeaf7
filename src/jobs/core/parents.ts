/**
 * Notifies a workflow run that its child has ended. The two may be on different servers, so this takes two writes: a keyed
 * entry in the parent's journal, and then the child's move from `reporting` to `ended`. Both are idempotent. If a child stays
 * `reporting`, the store hands it to a worker, which repeats them.
 */
import { isRefusedValue } from '../../drivers/shared/batcher.ts'
import { errorFields } from '../../errors/describe-error.ts'
import type { JobStore } from '../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { type Batches, batchesOf } from './batches.ts'
import { storableRefusal } from './store/refusal.ts'
import { type ChildEntry, type JobValues, jobErrorOf, jobValues, metaOf } from './values.ts'

/** Never rejects: a failure is reported, and a worker tries again. */
export type Report = (child: Pick<StoredJob, 'id' | 'meta' | 'status' | 'result'>) => Promise<void>

export function reporter(
  node: HoldfastNode,
  name: string,
  open: () => Promise<JobStore>,
  own: { readonly values: JobValues; readonly write: Batches['write'] },
): Report {
  const parents = new Map<string, typeof own>()

  function parentNamed(parent: string): typeof own {
    const found = parents.get(parent) ?? {
      values: jobValues(node.encryption, parent, `workflow "${parent}"`),
      write: batchesOf(node, open, parent).write,
    }
    parents.set(parent, found)
    return found
  }

  return async (child) => {
    try {
      const { parent } = metaOf(child.meta)
      if (parent !== undefined) {
        const { id, key } = parent
        const { values, write } = parentNamed(parent.name)
        const atMs = Math.floor(node.runtime.clock.wallMs())
        const append = (end: ChildEntry['end']): Promise<unknown> => {
          const ended: ChildEntry = { type: 'child', key, end, atMs }
          const entry = values.entry(id, `result of the child "${child.id}"`, ended, key)
          return write({ id, entries: [entry], move: { to: 'wake' } })
        }
        await append(own.values.readEnd(child)).catch((cause: unknown) => {
          if (!isRefusedValue(cause)) throw cause
          const error = jobErrorOf(storableRefusal('the result of a child that has ended', cause))
          return append({ status: 'failed', error })
        })
      }
      await own.write({ id: child.id, move: { to: 'reported' } })
    } catch (error) {
      node.observer.event('jobParentNotTold', { name, id: child.id, ...errorFields(error) })
    }
  }
}
