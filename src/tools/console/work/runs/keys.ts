/**
 * The keys of `flow.exclusive` that a run holds or waits for, with their other holders and waiters.
 */
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { findDeadlock } from '../../../../features/jobs/workflow/exclusive/deadlock.ts'
import type { KeyRequest } from '../../../../features/jobs/workflow/exclusive/key-queue.ts'
import { getKeyStore, keyOf } from '../../../../features/jobs/workflow/exclusive/key-store.ts'
import type { History } from '../../../../features/jobs/workflow/replay/history.ts'
import type { WorkFact } from '../types.ts'

export interface RunKeysDetail {
  readonly facts: readonly WorkFact[]
  readonly notes: readonly string[]
}

const keysMax = 5
/** For each key, of its holders and of its waiters. */
const linksMax = 5

export async function readKeys(node: HoldfastNode, history: History): Promise<RunKeysDetail> {
  const store = getKeyStore(node)
  const tickets = [...history.tickets.open.values()]
  const keys = [...new Set(tickets.map(keyOf))]
  const facts: WorkFact[] = []
  const notes: string[] = []
  for (const key of keys.slice(0, keysMax)) {
    const queue = await store.readQueue(key)
    const holders = [...queue.holders.values()]
    const waiters = [...queue.waiters.values()]
    const isOwn = ({ ticket }: KeyRequest): boolean => history.tickets.open.has(ticket)
    const text = describePlace(holders.some(isOwn), waiters.findIndex(isOwn), waiters.length)
    facts.push(
      { label: `Key ${key}`, text },
      ...toLinks(holders, (number) => `Holder ${number} of ${key}`),
      ...toLinks(waiters, (number) => `Waiter ${number} for ${key}`),
    )
    const cycle = await findDeadlock(store, key, queue)
    if (cycle !== undefined)
      notes.push(
        `Deadlock over the key ${cycle}. Cancel one of these runs, or force one if all are compensating.`,
      )
  }
  if (keys.length > keysMax) notes.push(`Only ${keysMax} of its ${keys.length} keys are shown.`)
  return { facts, notes }
}

function describePlace(isHolder: boolean, index: number, waiting: number): string {
  if (isHolder) return `held by this run, with ${waiting} waiting`
  return index === -1 ? 'requested' : `this run is waiter ${index + 1} of ${waiting}`
}

function toLinks(requests: readonly KeyRequest[], labelOf: (number: number) => string): WorkFact[] {
  return requests.slice(0, linksMax).map(({ workflow, id }, index) => ({
    label: labelOf(index + 1),
    link: { kind: 'workflow', name: workflow, id },
  }))
}
