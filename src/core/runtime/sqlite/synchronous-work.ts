/**
 * Work in a transaction on SQLite must be synchronous: after an `await`, each of its statements would commit by itself.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'

export function notSynchronousError(): InvalidArgumentError {
  return new InvalidArgumentError(
    'the work returned a promise; expected synchronous work on SQLite, without async and await',
  )
}

/** Refuses an async function before any of it runs. @throws {InvalidArgumentError} */
export function requireSynchronous(work: object): void {
  if (Reflect.get(work, Symbol.toStringTag) === 'AsyncFunction') throw notSynchronousError()
}
