/**
 * The one misuse that a node can tolerate: with `strict: false`, an unknown option is a warning instead of an error.
 */
import type { Fields, Observer } from '../observability/observer.ts'

/** A node or a driver's context. */
export interface MisuseContext {
  readonly observer: Pick<Observer, 'event'>
  readonly strict?: boolean | undefined
}

/** Names of options can come from data, so the memory is bounded. It starts over when it is full. */
const messagesMax = 1_000
const reported = new WeakMap<object, Set<string>>()

/** Warns once for each node and message. */
export function warnOfUnknownOption(
  { observer }: MisuseContext,
  message: string,
  fields: Fields,
): void {
  const messages = reported.get(observer) ?? new Set()
  if (messages.has(message)) return
  if (messages.size >= messagesMax) messages.clear()
  reported.set(observer, messages.add(message))
  observer.event('optionUnknown', { ...fields, message })
}
