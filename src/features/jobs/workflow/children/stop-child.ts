/**
 * Stops stored children, for the worker of their parent. Each function is safe to repeat.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../../core/errors/errors.ts'
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { requestStop } from '../../job/stop-request.ts'
import { cancelAttachedChildren, cancelChild } from '../client/commands.ts'
import type { History } from '../replay/history.ts'
import type { RunContext } from '../worker/run-context.ts'

/**
 * @param waitsForHandler leaves a job `running` until its handler has returned or lost its lease.
 * @returns the child as it is then stored.
 */
export async function stopChild(
  client: JobClient,
  id: string,
  waitsForHandler: boolean,
): Promise<StoredJob | undefined> {
  const { node, name, kind } = client.options
  const isGraceful = waitsForHandler && kind === 'job'
  await (isGraceful ? client.cancel(id, ['delayed', 'waiting']) : cancelChild(client, id))
  const child = await client.getStored(id)
  // The child's name may have no worker that would repeat a failed notification, or reclaim an expired lease.
  if (child?.state === 'reporting' && !(await client.internals.notifyParent(child)))
    throw new UnavailableError(`the end of the cancelled child "${id}" was not stored`)
  if (!isGraceful || child === undefined || hasEnded(child.status)) return child
  if (child.status === 'running') await requestStop(client, child)
  if (child.dueAtMs <= node.runtime.clock.wallMs())
    await (await client.open()).exchange(name, { writes: [], tends: true })
  await client.cancel(id, ['delayed', 'waiting'])
  return child
}

/** `force` misses a child that the worker was still adding. @param adding resolves when the worker adds no more. */
export function cancelChildrenIfForced(
  { node, client, about }: RunContext,
  history: History,
  adding: Promise<void>,
): void {
  node.runtime.tasks.spawn('workflow-children', async () => {
    await adding
    try {
      if ((await client.getStored(about.id))?.status === 'failed')
        await cancelAttachedChildren(client, history)
    } catch (error) {
      if (!node.signal.aborted)
        node.observer.event('workflowChildrenNotChecked', { ...about, ...errorFields(error) })
    }
  })
}
