/**
 * Begins and cancels the children of a run. The parent's journal names a child before the child is added, so a worker that takes
 * over after a crash knows of every child that may exist.
 */
import { outcomeOf, UnavailableError } from '../../../errors.ts'
import type { NewJob } from '../../../ports/jobs/job-store.ts'
import { decodeValue, toJobError } from '../../core/values.ts'
import type { Call, CallPlan } from '../replay/call.ts'
import type { History } from '../replay/history.ts'
import type { Journal } from './journal.ts'
import { type RunContext, retryWhileLeased } from './run-context.ts'

export interface Children {
  begin(calls: readonly Call[]): Promise<void>
  /** After a crash, begins the children that the journal names but the store does not have. */
  beginIfAbsent(calls: readonly Call[]): Promise<void>
  cancel(calls: readonly Call[]): Promise<void>
}

/** The most store calls in flight at once. */
const batchMax = 500

async function inBatches(
  calls: readonly Call[],
  action: (call: Call) => Promise<unknown>,
): Promise<void> {
  for (let from = 0; from < calls.length; from += batchMax) {
    await Promise.all(calls.slice(from, from + batchMax).map(action))
  }
}

export function createChildren(context: RunContext, history: History, journal: Journal): Children {
  const { node, client, claim, about } = context
  const idOf = (call: Call): string => history.records.get(call.key)?.child?.id as string
  const planOf = (call: Call) => call.plan.child as NonNullable<CallPlan['child']>

  async function beginOne(call: Call): Promise<void> {
    const { target, input, options, isDetached } = planOf(call)
    const id = idOf(call)
    const extras = {
      parent: { name: about.workflow, id: about.id, key: id, ...(isDetached && { isDetached }) },
    }
    try {
      const job = await target.prepare(decodeValue(input), { ...options, id }, extras)
      if (claim.isHeld()) await addOnce(call, job)
    } catch (thrown) {
      if (outcomeOf(thrown) !== 'invalid') throw thrown
      const error = toJobError(thrown, 'invalid')
      const atMs = Math.floor(node.runtime.clock.wallMs())
      journal.add({ type: 'ended', key: call.key, status: 'failed', error, atMs })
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
    const ended = new Set(later.map(({ key }) => key))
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

  /** The child's name may have no worker that would repeat a failed notification, so this run does. */
  async function cancelOne(call: Call): Promise<void> {
    const { target } = planOf(call)
    if (!(await target.cancel(idOf(call)))) return
    const child = await target.client.getStored(idOf(call))
    if (child?.state === 'reporting' && !(await target.client.internals.notifyParent(child)))
      throw new UnavailableError(`the end of the cancelled child "${child.id}" was not stored`)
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
    cancel: (calls) => inBatches(calls, (call) => retryWhileLeased(context, () => cancelOne(call))),
  }
}
