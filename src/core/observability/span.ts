/**
 * A span of the user's own, inside those that Holdfast makes for calls, messages and sagas.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import type { Observer, Span } from './observer.ts'

/**
 * Runs `work` in a span of the active trace, and returns or throws what it does.
 *
 * @example
 * await span(node, 'ship order', () => ship(order))
 */
export function span<Result>(
  node: { readonly observer: Observer },
  name: string,
  work: (span: Span) => Promise<Result>,
): Promise<Result> {
  if (typeof node?.observer?.span !== 'function')
    throwInvalid('node', node, 'what holdfast() returns')
  if (typeof name !== 'string' || name === '' || name.length > 200 || !name.isWellFormed()) {
    throwInvalid('name', name, '1 to 200 characters of valid Unicode')
  }
  if (typeof work !== 'function') throwInvalid('work', work, 'a function')
  return node.observer.span(name, {}, work)
}

function throwInvalid(subject: string, value: unknown, expected: string): never {
  const shown = typeof value === 'string' ? `${value.length} characters long` : typeof value
  throw new InvalidArgumentError(`${subject} of span() is ${shown}; expected ${expected}`)
}
