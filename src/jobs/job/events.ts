/**
 * The listeners of a job's `on`. They get inputs and results, which is why these events do not go through the node's observer.
 */
import { errorFields, errorMessage } from '../../errors/describe-error.ts'
import { closestWord } from '../../errors/suggestion.ts'
import { requireFunction, requireText } from '../../ports/arguments.ts'
import { reportMisuse } from '../../ports/options/misuse.ts'
import type { Claim, JobCore } from '../core/core-contract.ts'
import type { AttemptPlan, JobEmitter, ReadInput } from './attempt-plan.ts'
import type { AttemptEvent } from './contract.ts'

const names: readonly string[] = ['started', 'completed', 'attemptFailed', 'failed', 'leaseLost']
const aliases = new Map([
  ['active', 'started'],
  ['stalled', 'leaseLost'],
  ['error', 'attemptFailed'],
])

export function jobEmitter({ subject, options: { node } }: JobCore): JobEmitter {
  const listeners = new Map<string, Set<{ readonly listener: (event: never) => unknown }>>()

  function reportUnknown(name: string): void {
    const meant = aliases.get(name) ?? closestWord(name, names)
    const advice = meant ? `did you mean "${meant}"?` : `its events are ${names.join(', ')}`
    const message = `${subject} has no event "${name}"; ${advice}`
    reportMisuse(node, { event: 'listenerUnused', key: message, message, fields: { name } })
  }

  return {
    on(name, listener) {
      requireText(`name of an event of ${subject}`, name, 200)
      requireFunction(`listener of "${name}" of ${subject}`, listener)
      if (!names.includes(name)) reportUnknown(name)
      const subscription = { listener }
      const all = listeners.get(name) ?? new Set()
      listeners.set(name, all.add(subscription))
      return () => void all.delete(subscription)
    },
    emit(name, make) {
      const all = listeners.get(name)
      if (all === undefined || all.size === 0) return
      const event = make()
      for (const { listener } of [...all]) {
        const called = (async () => listener(event as never))().catch((error: unknown) =>
          node.observer.event('listenerFailed', { event: name, ...errorFields(error) }),
        )
        // Run it as a task, so that a graceful shutdown waits for it.
        node.runtime.tasks.spawn(`a listener of ${subject}`, async () => void (await called))
      }
    },
  }
}

export function eventOf(plan: AttemptPlan, claim: Claim, read: ReadInput): AttemptEvent<unknown> {
  const { id, group, tags, attempt, createdAtMs } = claim.job
  const { attemptsMax = plan.attemptsMax } = claim
  return {
    id,
    input: 'input' in read ? read.input : undefined,
    group: group === '' ? undefined : group,
    tags: { ...tags },
    attempt,
    attemptsMax,
    createdAtMs,
  }
}

/** A handler can throw anything. An error of another realm is no `instanceof Error`. */
export const asError = (thrown: unknown): Error =>
  thrown instanceof Error || Object.prototype.toString.call(thrown) === '[object Error]'
    ? (thrown as Error)
    : new Error(errorMessage(thrown), { cause: thrown })
