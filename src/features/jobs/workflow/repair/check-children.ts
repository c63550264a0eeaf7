/**
 * Refuses a repair whose child workflows cannot continue with the code of this process. Without that code it checks nothing.
 */

import { isSameValue } from '../../../../core/values/same-value.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { decodeValue } from '../../core/values.ts'
import { readCurrentInput } from '../continuation/current-input.ts'
import type { StoredRun } from '../fork/shared-steps.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { describeCall } from '../replay/difference.ts'
import type { History } from '../replay/history.ts'
import { copyHistory, replayStored } from '../replay-stored.ts'
import {
  cannotResume,
  changedChildError,
  forkAdvice,
  hasFinishedWork,
  isOtherVersion,
  planResume,
} from './resume-plan.ts'

/** A child that no other can replace. */
export interface ContinuedChild extends StoredRun {
  readonly client: JobClient
  readonly key: string
}

/** @throws {HoldfastError} `cannot-resume`. */
export async function checkChildren(
  client: JobClient,
  id: string,
  history: History,
  children: readonly ContinuedChild[],
): Promise<void> {
  const job = await client.getStored(id)
  const reopened = copyHistory(client, id, history)
  for (const { key } of children) reopened.records.get(key)?.reopen()
  const calls = job && (await replayStored({ client, job }, reopened))?.original.calls
  for (const child of children) {
    const { key } = child
    const { target, input = '' } = calls?.get(key)?.plan.child ?? {}
    if (target === undefined) continue
    if (target.client.options.name !== child.client.options.name)
      throw changedChildError(id, key, target.client.subject)
    if (child.job.status !== 'failed' || !hasFinishedWork(child.history)) continue
    if (isOtherVersion(child, target.version))
      throw changedChildError(id, key, `version ${target.version}`)
    // A compensated step runs again, and may give the child another input.
    const cause = history.hasCompensations
      ? undefined
      : await findFatalResult(child, decodeValue(input))
    if (cause === undefined) continue
    throw cannotResume(
      id,
      `${describeCall(key)} would throw again at the stored result of its ${describeCall(cause.key)}; change its code or input, or, ${forkAdvice(key)}`,
    )
  }
}

/** The last result of a child that would only replay its results and throw, because none of its calls can run again. */
async function findFatalResult(
  child: ContinuedChild,
  input: unknown,
): Promise<CallRecord | undefined> {
  const { client, job, history } = child
  const { keys, undone } = planResume(child, true)
  const keepsResult = (key: string): boolean => {
    const endAt = history.records.get(key)?.endAt
    return endAt !== undefined && 'once' in history.read(endAt)
  }
  if (undone.length > 0 || !keys.every(keepsResult)) return undefined
  const stored = readCurrentInput({ readInput: () => client.values.decodeInput(job) }, history)
  if (history.continuations === 0 && !isSameValue(input, stored)) return undefined
  const end = (await replayStored(child, history))?.original.end
  return end?.kind === 'threw' ? history.completions.at(-1)?.record : undefined
}
