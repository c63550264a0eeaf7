/**
 * The listeners of a job's `on`. They get inputs and results, which is why these events do not go through the node's observer.
 */

import { errorFields, errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { closestWord } from '../../../core/errors/suggestion.ts'
import { requireFunction, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { Claim, JobClient } from '../core/internal-types.ts'
import type { ConsumerConfig, JobEmitter } from './consumer-config.ts'
import type { InputResult } from './context.ts'
import type { AttemptEvent } from './types.ts'

const names: readonly string[] = ['started', 'completed', 'attemptFailed', 'failed', 'leaseLost']
const aliases = new Map([
  ['active', 'started'],
  ['stalled', 'leaseLost'],
  ['error', 'attemptFailed'],
])

interface Listeners {
  readonly listeners: Map<string, Set<{ readonly listener: (event: never) => unknown }>>
  /** The events whose listeners were added before the latest definition. The next listener replaces them. */
  readonly stale: Set<string>
}

const byNode = processWide('jobs.listeners', () => new WeakMap<object, Map<string, Listeners>>())

/** On a singleton node all definitions of a name share their listeners, because only one of them has the worker. */
function listenersOf(node: HoldfastNode, name: string): Listeners {
  const byName = byNode.get(node) ?? new Map<string, Listeners>()
  const found: Listeners = byName.get(name) ?? { listeners: new Map(), stale: new Set() }
  if (node.singleton) byNode.set(node, byName.set(name, found))
  return found
}

export function markListenersStale(node: HoldfastNode, name: string): void {
  if (!node.singleton) return
  const { listeners, stale } = listenersOf(node, name)
  for (const event of listeners.keys()) stale.add(event)
}

export function createJobEmitter({ subject, options, writes }: JobClient): JobEmitter {
  const { node } = options
  const { listeners, stale } = listenersOf(node, options.name)

  function refuseUnknown(name: string): never {
    const suggestion = aliases.get(name) ?? closestWord(name, names)
    const advice = suggestion
      ? `did you mean "${suggestion}"?`
      : `its events are ${names.join(', ')}`
    throw new InvalidArgumentError(`${subject} has no event "${name}"; ${advice}`)
  }

  return {
    on(name, listener) {
      requireText(`name of an event of ${subject}`, name, 200)
      requireFunction(`listener of "${name}" of ${subject}`, listener)
      if (!names.includes(name)) refuseUnknown(name)
      if (stale.delete(name)) listeners.delete(name)
      const subscription = { listener }
      const subscriptions = listeners.get(name) ?? new Set()
      listeners.set(name, subscriptions.add(subscription))
      return () => void subscriptions.delete(subscription)
    },
    emit(name, make) {
      const subscriptions = listeners.get(name)
      if (subscriptions === undefined || subscriptions.size === 0) return
      const event = make()
      for (const { listener } of [...subscriptions]) {
        writes.calls
          .run(() => listener(event as never))
          .catch((error: unknown) =>
            node.observer.event('listenerFailed', { event: name, ...errorFields(error) }),
          )
      }
    },
  }
}

export function toAttemptEvent(
  config: ConsumerConfig,
  claim: Claim,
  decoded: InputResult,
): AttemptEvent<unknown> {
  const { id, group, tags, attempt, createdAtMs } = claim.job
  const { attemptsMax = config.attemptsMax } = claim
  return {
    id,
    input: 'input' in decoded ? decoded.input : undefined,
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
