/**
 * Begins, resumes and cancels the children of a run. The parent's journal names a child before the child is added, so a worker that takes
 * over after a crash knows of every child that may exist.
 *
 * The planner runs these operations as activities. They do not wait for a child, which appends its end to the parent's journal.
 * Each may be repeated after a crash or a lost response. Where no report may come, `childChecks` makes the planner look again.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import type { NewJob } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { isStoreMisconfigured } from '../../../../core/primitives/calls/batcher.ts'
import { isSameValue } from '../../../../core/values/same-value.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { endIdOf, parseLaterEndKey } from '../../core/parent-notifier.ts'
import { decodeValue, parseMeta, toJobError, versionOf } from '../../core/values.ts'
import { isAttachedChild, retryJob } from '../../job/commands.ts'
import { type ChildLookup, inBatches, withChildren } from '../children/child-client.ts'
import { stopChild } from '../children/stop-child.ts'
import { resumeEndedRun } from '../repair/resume.ts'
import { cannotResume } from '../repair/resume-plan.ts'
import type { Call, CallPlan } from '../replay/call.ts'
import type { CallRecord } from '../replay/call-record.ts'
import type { ChildAddress } from '../replay/entries.ts'
import type { Execution } from './execution.ts'
import type { Journal } from './journal.ts'
import { type RunContext, retryWhileLeased } from './run-context.ts'

export interface Children {
  begin(calls: readonly Call[]): Promise<unknown>
  /** After a crash, begins the children that the journal names but the store does not have. */
  beginIfAbsent(calls: readonly Call[]): Promise<void>
  /** Continues the children that a repair has reattached, unless that has been done. */
  resume(calls: readonly Call[]): Promise<unknown>
  cancel(calls: readonly Call[], waitsForHandler: (call: Call) => boolean): Promise<unknown>
}

/** A child job whose worker has crashed may not report. It is read again after this time. */
const recheckMs = 5_000

export function createChildren(
  context: RunContext,
  execution: Execution,
  journal: Journal,
): Children {
  const { replay, children, childChecks } = execution
  const { history } = replay
  const { node, client, claim, about } = context
  const nowMs = (): number => Math.floor(node.runtime.clock.wallMs())
  const idOf = (call: Call): string => history.records.get(call.key)?.child?.id as string
  const planOf = (call: Call) => call.plan.child as NonNullable<CallPlan['child']>

  async function beginOne(call: Call): Promise<void> {
    const { target, input, options, isDetached } = planOf(call)
    const id = idOf(call)
    const extras = {
      parent: { name: about.workflow, id: about.id, key: id, ...(isDetached && { isDetached }) },
    }
    // The group is usually a tenant, whose fair share, limits and quotas also cover the children.
    const { group } = claim.job
    const beginOptions = { ...(group !== '' && { group }), ...options, id }
    try {
      const job = await target.prepare(decodeValue(input), beginOptions, extras)
      if (claim.isHeld()) await addOnce(call, job)
    } catch (thrown) {
      if (outcomeOf(thrown) !== 'invalid') throw thrown
      const error = toJobError(thrown, 'invalid')
      journal.add({ type: 'ended', key: call.key, status: 'failed', error, atMs: nowMs() })
    }
  }

  /** After a lost response the child may have run and expired, and then its id no longer prevents a duplicate. */
  function addOnce(call: Call, job: NewJob): Promise<void> {
    let mayBeAdded = false
    return retryWhileLeased(context, async () => {
      if (mayBeAdded && ((await isStored(call)) || (await neverAdded([call])).length === 0)) return
      try {
        await planOf(call).target.client.add(job)
      } catch (error) {
        mayBeAdded ||= outcomeOf(error) === 'unknown'
        throw error
      }
    })
  }

  /**
   * A child expires only after its end is in this journal, so a read after the lookup distinguishes "gone" from "never added".
   * @param absent calls whose children the store does not have.
   */
  async function neverAdded(absent: readonly Call[]): Promise<readonly Call[]> {
    const later = await client.journal(about.id, history.length)
    const ended = new Set(later.flatMap(({ key = '' }) => [key, parseLaterEndKey(key)?.childId]))
    return absent.filter(
      (call) => history.records.get(call.key)?.end === undefined && !ended.has(idOf(call)),
    )
  }

  /** A deploy may have given the call another target since the child was begun. */
  async function isStored(call: Call): Promise<boolean> {
    const target = planOf(call).target.client
    if ((await target.getStored(idOf(call))) !== undefined) return true
    const name = history.records.get(call.key)?.child?.name as string
    if (name === target.options.name) return false
    return (await (await client.open()).get(name, [idOf(call)])).length > 0
  }

  /** A child that a repair has reopened may have ended without a notification that completes its call. */
  function recordEnd({ values }: JobClient, child: StoredJob): void {
    journal.add({ type: 'child', key: child.id, end: values.decodeEnd(child), atMs: nowMs() })
  }

  function recordFailure({ key }: Call, thrown: unknown): void {
    journal.add({ type: 'ended', key, status: 'failed', error: toJobError(thrown), atMs: nowMs() })
  }

  /** Removing a call from `children` tells the segment not to wait for its end: the child is gone or detached. */
  async function cancelOne(call: Call, find: ChildLookup, waitsForHandler: boolean): Promise<void> {
    const { child, previousEndId } = history.records.get(call.key) as CallRecord
    let target = call.plan.child?.target.client
    // A deploy has removed the call or changed its target, so only the stored child shows what it is.
    if (target?.options.name !== child?.name || target === undefined) {
      const stored = await find(child as ChildAddress)
      if (stored.job !== undefined && !isAttachedChild(stored.job))
        return void children.delete(call)
      if (stored.job !== undefined) target = stored.client
    }
    const stored = target && (await stopChild(target, idOf(call), waitsForHandler))
    if (target === undefined || stored === undefined) children.delete(call)
    else if (hasEnded(stored.status)) {
      if (previousEndId !== undefined) recordEnd(target, stored)
    } else if (target.options.kind === 'job') childChecks.set(call, nowMs() + recheckMs)
  }

  /** Reopens a call whose target a deploy has changed, unless its old child has been continued already. */
  async function replaceOne(call: Call, { child, previousEndId }: CallRecord): Promise<void> {
    const { name, id } = child as ChildAddress
    const [old] = await (await client.open()).get(name, [id])
    const isUnchanged =
      old === undefined
        ? (await neverAdded([call])).length > 0
        : hasEnded(old.status) && endIdOf(old) === previousEndId
    if (isUnchanged) journal.add({ type: 'repeated', key: call.key })
  }

  /** Acts only while the child still has the end that the repair saw (`previousEndId`), so a repeated call cannot run it twice. */
  async function resumeOne(call: Call): Promise<void> {
    const { client: target, version } = planOf(call).target
    const record = history.records.get(call.key) as CallRecord
    if (record.isReplaceable && record.child?.name !== target.options.name)
      return replaceOne(call, record)
    const isJob = target.options.kind === 'job'
    const child = await target.getStored(idOf(call))
    if (isJob) childChecks.set(call, nowMs() + recheckMs)
    if (child === undefined) {
      if ((await neverAdded([call])).length === 0) return
      if (isJob) return beginOne(call)
      return recordFailure(call, cannotResume(idOf(call), 'it is no longer stored'))
    }
    if (!hasEnded(child.status) || !claim.isHeld()) return
    if (endIdOf(child) !== history.records.get(call.key)?.previousEndId)
      return recordEnd(target, child)
    if (isJob) return retryChildJob(call, target, child)
    // A run that was cancelled during its delay still waits for the rest of it.
    const dueAtMs = child.createdAtMs + (planOf(call).options.delayMs ?? -Infinity)
    if (child.startedAtMs === undefined && dueAtMs > nowMs())
      return void childChecks.set(call, dueAtMs)
    const called = {
      parentId: about.id,
      key: call.key,
      version,
      input: decodeValue(planOf(call).input),
    }
    try {
      if (!(await resumeEndedRun(target, child, true, called)))
        childChecks.set(call, nowMs() + recheckMs)
    } catch (thrown) {
      if (outcomeOf(thrown) !== 'invalid' || isStoreMisconfigured(thrown)) throw thrown
      recordFailure(call, thrown)
    }
  }

  /** The fix for a failed job may have been a deploy that passes it another input or version. */
  async function retryChildJob(call: Call, target: JobClient, child: StoredJob): Promise<void> {
    const isSameVersion = versionOf(parseMeta(child.meta)) === planOf(call).target.version
    if (
      isSameVersion &&
      isSameValue(target.values.decodeInput(child), decodeValue(planOf(call).input))
    )
      await retryJob(target, child.id, true)
    else if (await target.discard(child.id)) await beginOne(call)
  }

  return {
    begin: (calls) => inBatches(calls, beginOne),
    async beginIfAbsent(calls) {
      const absent = new Set(calls)
      await inBatches(calls, async (call) => {
        if (await retryWhileLeased(context, () => isStored(call))) absent.delete(call)
      })
      if (absent.size === 0) return
      await inBatches(await retryWhileLeased(context, () => neverAdded([...absent])), beginOne)
    },
    resume: (calls) => inBatches(calls, (call) => retryWhileLeased(context, () => resumeOne(call))),
    cancel: (calls, waitsForHandler) =>
      withChildren(client, (find) =>
        inBatches(calls, (call) =>
          retryWhileLeased(context, () => cancelOne(call, find, waitsForHandler(call))),
        ),
      ),
  }
}
