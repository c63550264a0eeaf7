/**
 * Event emitter of a node, typed by the names and fields of its events.
 */

import { errorFields } from '../errors/describe-error.ts'
import { nearest } from '../errors/suggestion.ts'
import { describeEvent } from '../observability/event-catalogue.ts'
import type { Observer } from '../observability/observer.ts'
import { requireFunction, requireText } from '../ports/arguments.ts'
import { emitted } from '../ports/options/emitted-events.ts'
import { type MisuseContext, reportMisuse } from '../ports/options/misuse.ts'
import { guardedCall } from '../runtime/lifecycle/guarded-call.ts'

export interface NodeEvents<Known> {
  on<Name extends keyof Known>(name: Name, listener: (event: Known[Name]) => void): () => void
  emit<Name extends keyof Known>(name: Name, event: Known[Name]): void
}

export function nodeEvents<Known>(observer: Observer, strict?: boolean): NodeEvents<Known> {
  const listeners = new Map<keyof Known, Set<(event: never) => void>>()
  return {
    on(name, listener) {
      requireText('name of the event', name as string, 200)
      requireFunction(`listener of ${String(name)}`, listener)
      checkEventName({ observer, strict }, name as string)
      const known = listeners.get(name) ?? new Set()
      listeners.set(name, known)
      // The wrapper lets the same listener be added twice and removed separately.
      const heard = (event: never): void => listener(event)
      known.add(heard)
      return () => known.delete(heard)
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
const ofJobs =
  /^(started|completed|attemptFailed|failed|active|stalled|progress|error|(job|workflow)[A-Z:]\w*)$/

/** Applications emit events of their own, so only a name that resembles one of ours is a likely mistake. */
function checkEventName({ observer, strict }: MisuseContext, name: string): void {
  if (Object.hasOwn(emitted, name)) return
  const meant = nearest(name, Object.keys(emitted))
  const isLogged = describeEvent(name) !== undefined
  const isMistake = isLogged || meant !== undefined
  if (!isMistake && !ofJobs.test(name)) return
  const advice = isLogged
    ? 'it goes only to observers, so pass one in holdfast({ observe })'
    : meant === undefined
      ? 'for the events of a job, call on() of that job'
      : `did you mean "${meant}"?`
  const message = `Holdfast does not emit "${name}" to node.on(); ${advice}`
  const misuse = { event: 'listenerUnused', key: name, message, fields: { name } }
  reportMisuse({ observer, strict: strict === true && isMistake }, misuse)
}
