/**
 * A child reports only to the run that began it, so a fork begins its own, with another id. That must repeat no work.
 */
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { type ChildLookup, inBatches } from '../children/child-client.ts'
import { readHistory } from '../client/view.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { describeCall } from '../replay/difference.ts'
import { type ChildAddress, undoKey } from '../replay/entries.ts'
import { hasResult } from './fork-copy.ts'

const inDoubt = (key: string): string => `${describeCall(key)} (outcome unknown)`

function mayHaveEffect({ values }: JobClient, job: StoredJob, record: CallRecord): boolean {
  if (job.startedAtMs === undefined) return record.previousEndId !== undefined
  const end = hasEnded(job.status) ? values.decodeEnd(job) : undefined
  return record.hasUnknownOutcome || end?.status !== 'failed' || end.error.outcome === 'unknown'
}

/** Describes what the children without a result have done or may have done, and have not compensated. */
export async function findWorkOfChildren(
  find: ChildLookup,
  records: readonly CallRecord[],
): Promise<string[]> {
  const open = records.filter((one) => one.child !== undefined && !hasResult(one))
  const found = await inBatches(open, async (record) => {
    const { key } = record
    const { client, job } = await find(record.child as ChildAddress)
    // Its parent had ended, and so has not stored the result.
    if (job?.status === 'completed') return [describeCall(key)]
    if (job === undefined)
      return record.mayHaveEffect || record.laterEndAt !== undefined
        ? [`${describeCall(key)} (not stored)`]
        : []
    // A step of a child workflow has no record in its first second.
    if (job.state === 'running') return [`${describeCall(key)} (still running)`]
    if (client.options.kind === 'job')
      return mayHaveEffect(client, job, record) ? [inDoubt(key)] : []
    const { records: own, continuations } = await readHistory(client, job.id)
    if (continuations > 0) return [`${describeCall(key)} (continued as new)`]
    const work = [...own.values()].filter(
      (one) =>
        one.isWork &&
        one.kind !== 'begin' &&
        !one.isUndo &&
        !one.isCleanup &&
        own.get(undoKey(one.key))?.end !== 'completed',
    )
    const done = work.flatMap((one) => {
      if (hasResult(one)) return describeCall(one.key)
      return one.kind === 'step' && one.mayHaveEffect ? inDoubt(one.key) : []
    })
    const nested = await findWorkOfChildren(find, work)
    return [...done, ...nested].map((call) => `${call} of ${describeCall(key)}`)
  })
  return found.flat()
}
