/**
 * Event emitter of a node, typed by the names and fields of its events.
 */

import { errorFields } from '../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../core/errors/errors.ts'
import { mistypedWord } from '../core/errors/suggestion.ts'
import { describeEvent } from '../core/observability/event-catalogue.ts'
import type { Observer } from '../core/observability/observer.ts'
import { requireFunction, requireText } from '../core/options/arguments.ts'
import { emittedEvents } from '../core/options/emitted-events.ts'
import { guardedCall } from '../core/runtime/lifecycle/guarded-call.ts'

export interface NodeEvents<EventMap> {
  on<Name extends keyof EventMap>(name: Name, listener: (event: EventMap[Name]) => void): () => void
  emit<Name extends keyof EventMap>(name: Name, event: EventMap[Name]): void
  /** The next listener of each event replaces those that it has now. */
  markStale(): void
}

export function createNodeEvents<EventMap>(observer: Observer): NodeEvents<EventMap> {
  const listeners = new Map<keyof EventMap, Set<(event: never) => void>>()
  /** Holdfast's own listeners, which neither replace others nor are replaced. */
  const permanent = new WeakSet<object>()
  let stale = new Set<keyof EventMap>()
  return {
    markStale() {
      stale = new Set(listeners.keys())
    },
    on(name, listener, lifetime?: 'permanent') {
      requireText('name of the event', name as string, 200)
      requireFunction(`listener of ${String(name)}`, listener)
      checkEventName(observer, name as string)
      const registered = listeners.get(name) ?? new Set()
      listeners.set(name, registered)
      // The wrapper lets the same listener be added twice and removed separately.
      const wrapper = (event: never): void => listener(event)
      if (lifetime === 'permanent') permanent.add(wrapper)
      else if (stale.delete(name))
        for (const earlier of registered) if (!permanent.has(earlier)) registered.delete(earlier)
      registered.add(wrapper)
      return () => registered.delete(wrapper)
    },
    emit(name, event) {
      for (const listener of listeners.get(name) ?? []) {
        // A failing listener must not fail the feature that emits.
        guardedCall(
          () => listener(event as never),
          (error) =>
            observer.event('listenerFailed', { event: String(name), ...errorFields(error) }),
        )
      }
    },
  }
}

/** Names of job events, ours or those of other libraries, that users may pass to `node.on` by mistake. */
const jobEventPattern =
  /^(started|completed|attemptFailed|failed|active|stalled|progress|error|(job|workflow)[A-Z:]\w*)$/

/**
 * Applications emit events of their own, so a name is refused only if it is one of ours that never comes, or a slip away from one.
 * @throws {InvalidArgumentError}
 */
function checkEventName(observer: Observer, name: string): void {
  if (Object.hasOwn(emittedEvents, name)) return
  const problem = `Holdfast does not emit "${name}" to node.on()`
  if (describeEvent(name) !== undefined) {
    throw new InvalidArgumentError(
      `${problem}; it goes only to observers, so pass one in holdfast({ observe })`,
    )
  }
  const suggestion = mistypedWord(name, Object.keys(emittedEvents))
  if (suggestion !== undefined) {
    throw new InvalidArgumentError(`${problem}; did you mean "${suggestion}"?`)
  }
  if (!jobEventPattern.test(name)) return
  const message = `${problem}; for the events of a job, call on() of that job`
  observer.event('listenerUnused', { name, message })
}
