/**
 * Records that a scheduled job has failed, if the job itself may be deleted before anyone sees it. The console reads these
 * markers. They hold only the job's id.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { SharedOptions } from '../core/types.ts'

type MarkerOptions = SharedOptions & { readonly node: HoldfastNode; readonly name: string }

const space = 'schedule-failures'
const markerTtlMs = 14 * 86_400_000
const pageSize = 1_000
const pagesMax = 20
/** `SET/KEY@TIME`. The first part is a digest if it would be long. */
const scheduledId = /^(.+)@\d{4}-\d\d-\d\dT[\d:.]{12}Z$/s

/** Does nothing if no schedule began the job, or if the job is retained for as long as a marker. */
export function markFailure(options: MarkerOptions, id: string, retainMs: number): void {
  const { node, name, retainedFailedMax } = options
  if (retainMs >= markerTtlMs && retainedFailedMax === undefined) return
  const key = scheduledId.exec(id)?.[1]
  if (key !== undefined)
    node.runtime.tasks.spawn(`the mark of "${id}"`, () => storeMarker(node, name, key, id))
}

async function storeMarker(
  node: HoldfastNode,
  name: string,
  key: string,
  id: string,
): Promise<void> {
  try {
    const records = await (node.hasEngine('records')
      ? node.port('records')
      : node.sharedPort?.('records'))
    const marker = await records?.get(space, key)
    const value = JSON.stringify(id)
    // Ids sort by their due time. After a conflict, another job of this schedule has been marked.
    if (marker !== undefined && marker.value >= value) return
    await records?.put({
      space,
      key,
      value,
      expiresInMs: markerTtlMs,
      expected: marker?.version ?? 'absent',
    })
  } catch (error) {
    node.observer.event('scheduleFailureNotStored', { name, id, ...errorFields(error) })
  }
}

/** Returns the job ids in the first 20,000 markers of all sets. */
export async function readFailedJobIds(records: RecordStore): Promise<Set<string>> {
  const ids = new Set<string>()
  let after: string | undefined
  for (let pages = 0; pages < pagesMax; pages += 1) {
    const page = await records.list(space, { limit: pageSize, ...(after && { after }) })
    for (const { value } of page) ids.add(JSON.parse(value))
    if (page.length < pageSize) break
    after = page.at(-1)?.key
  }
  return ids
}
