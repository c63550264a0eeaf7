/**
 * Observers of 0.1 have no spans and no commands, and know some events under other names.
 */
import { errorText } from '../errors/describe-error.ts'
import {
  type Observer as CurrentObserver,
  type Fields,
  silentObserver,
  tellAll,
} from '../observability/observer.ts'

/** @deprecated Use `Observer` of `holdfast/observability`. */
export type Observer = Pick<CurrentObserver, 'event' | 'count' | 'measure' | 'snapshot'>

/** By current name: the event as 0.1 emitted it. */
const renamed = new Map<string, (fields: Fields) => readonly [string, Fields]>([
  [
    'callFailed',
    ({ service, procedure, error }) => [
      'rpcProcedureFailed',
      { service, procedure, message: errorText(error).replace(/^\w*Error: /, '') },
    ],
  ],
  ['registrySessionLost', (fields) => ['registrationLost', fields]],
  ['decisionUnreadable', ({ id }) => ['sagaUnreadable', { id }]],
  ['dueDecisionsNotFound', ({ error }) => ['sagaRecoveryFailed', { reason: error }]],
])

/** A complete observer. It reports a renamed event under both names. */
export function currentObserver(observer: Observer | undefined): CurrentObserver {
  if (observer === undefined) return silentObserver
  const { command = silentObserver.command } = observer as Partial<CurrentObserver>
  const isFormer = command === silentObserver.command
  const complete = tellAll([observer])
  return {
    ...complete,
    // A client published under `rpc`. An observer that takes commands is a current one.
    snapshot: (section, read) =>
      complete.snapshot(isFormer && section.startsWith('rpc/') ? 'rpc' : section, read),
    event(name, fields) {
      complete.event(name, fields)
      const former = renamed.get(name)?.(fields ?? {})
      if (former !== undefined) complete.event(...former)
    },
  }
}
