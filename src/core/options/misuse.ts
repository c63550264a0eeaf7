/**
 * Reporting of likely mistakes that released programs may contain, and that therefore cannot be refused by default. Each
 * is a warning, once for a node; with `holdfast({ strict: true })` it is an error.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import type { Fields, Observer } from '../observability/observer.ts'

/** A node or a driver's context. */
export interface MisuseContext {
  readonly observer: Pick<Observer, 'event'>
  readonly strict?: boolean | undefined
}

export interface Misuse {
  readonly event: string
  /** A warning is given once for each event and key. */
  readonly key: string
  /** For the error, and the field `message` of the event. */
  readonly message: string
  readonly fields: Fields
}

/** Names of options can come from data, so the memory is bounded. It starts over when it is full. */
const keysMax = 1_000
const reported = new WeakMap<object, Set<string>>()

/** @throws {InvalidArgumentError} the node is strict. */
export function reportMisuse({ observer, strict }: MisuseContext, misuse: Misuse): void {
  const { event, message, fields } = misuse
  if (strict === true) throw new InvalidArgumentError(message, { details: fields })
  const keys = reported.get(observer) ?? new Set()
  const key = `${event} ${misuse.key}`
  if (keys.has(key)) return
  if (keys.size >= keysMax) keys.clear()
  reported.set(observer, keys.add(key))
  observer.event(event, { ...fields, message })
}
