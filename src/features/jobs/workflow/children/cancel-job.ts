/**
 * Cancels a job for an operator. A parent takes the end of its child to mean that the handler has returned, so a running child
 * whose parent could then compensate is only asked to stop.
 */
import {
  hasEnded,
  type StoredJob,
  type StoredStatus,
} from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { parseMeta } from '../../core/values.ts'
import { requestCancel } from '../../job/stop-request.ts'
import type { ChildAddress, Entry } from '../replay/entries.ts'
import { withChildren } from './child-client.ts'

/**
 * @param endsIfRepeated a second cancel ends the child at once, which is the way out of a handler that hangs.
 * @returns whether this call has cancelled it.
 */
export async function cancelStoredJob(
  client: JobClient,
  job: StoredJob,
  from: readonly StoredStatus[],
  endsIfRepeated: boolean,
): Promise<boolean> {
  const cancel = async (statuses: readonly StoredStatus[]): Promise<boolean> =>
    statuses.length > 0 && (await client.cancel(job.id, statuses)).outcome === 'applied'
  const { parent } = parseMeta(job.meta)
  if (parent === undefined || parent.isDetached || !from.includes('running')) return cancel(from)
  if (await cancel(from.filter((status) => status !== 'running'))) return true
  const current = await client.getStored(job.id)
  const isHeld =
    current?.status === 'running' && current.dueAtMs > client.options.node.runtime.clock.wallMs()
  if (!isHeld || !(await mayUndo(client, parent))) return cancel(from)
  const outcome = await requestCancel(client, current)
  if (outcome === 'applied') return true
  return (outcome !== 'repeated' || endsIfRepeated) && cancel(from)
}

/** Whether the run, or its own parent, may have a compensation or an `onCancel` handler. */
function mayUndo(child: JobClient, parent: ChildAddress): Promise<boolean> {
  return withChildren(child, async (find) => {
    const { client, job } = await find(parent)
    if (job === undefined || hasEnded(job.status)) return false
    if (parseMeta(job.meta).parent !== undefined) return true
    return (await client.journal(job.id)).some((stored) => {
      const entry = client.values.decodeEntry(job.id, stored) as Entry
      return 'undo' in entry || (entry.type === 'value' && entry.key.startsWith('onCancel:'))
    })
  })
}
