/**
 * Event emitter of a node, typed by the names and fields of its events.
 */

import { errorFields } from '../core/errors/describe-error.ts'
import { closestWord } from '../core/errors/suggestion.ts'
import { describeEvent } from '../core/observability/event-catalogue.ts'
import type { Observer } from '../core/observability/observer.ts'
import { requireFunction, requireText } from '../core/options/arguments.ts'
import { emittedEvents } from '../core/options/emitted-events.ts'
import { type MisuseContext, reportMisuse } from '../core/options/misuse.ts'
import { guardedCall } from '../core/runtime/lifecycle/guarded-call.ts'

export interface NodeEvents<EventMap> {
  on<Name extends keyof EventMap>(name: Name, listener: (event: EventMap[Name]) => void): () => void
  emit<Name extends keyof EventMap>(name: Name, event: EventMap[Name]): void
  /** The next listener of each event replaces those that it has now. */
  markStale(): void
}

export function createNodeEvents<EventMap>(
  observer: Observer,
  strict?: boolean,
): NodeEvents<EventMap> {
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
      checkEventName({ observer, strict }, name as string)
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

/** Applications emit events of their own, so only a name that resembles one of ours is a likely mistake. */
function checkEventName({ observer, strict }: MisuseContext, name: string): void {
  if (Object.hasOwn(emittedEvents, name)) return
  const suggestion = closestWord(name, Object.keys(emittedEvents))
  const isLogged = describeEvent(name) !== undefined
  const isMistake = isLogged || suggestion !== undefined
  if (!isMistake && !jobEventPattern.test(name)) return
  const advice = isLogged
    ? 'it goes only to observers, so pass one in holdfast({ observe })'
    : suggestion === undefined
      ? 'for the events of a job, call on() of that job'
      : `did you mean "${suggestion}"?`
  const message = `Holdfast does not emit "${name}" to node.on(); ${advice}`
  const misuse = { event: 'listenerUnused', key: name, message, fields: { name } }
  reportMisuse({ observer, strict: strict === true && isMistake }, misuse)
}
