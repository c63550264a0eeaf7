/**
 * The two error classes whose `code` changed after 0.1, and the translation that adapters apply to errors of the
 * current drivers and features.
 */
import {
  KeyReusedError as CurrentKeyReusedError,
  StoreBusyError as CurrentStoreBusyError,
  isHoldfastError,
} from '../errors.ts'

/** @deprecated The current features throw an error with the code `id-reused`. */
export class KeyReusedError extends CurrentKeyReusedError {
  override readonly code: string = 'key-reused'

  /** Also matches the error with the current code, which was not translated. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    // biome-ignore lint/complexity/noThisInStatic: a subclass must match only its own instances
    return isInstance(value, this === KeyReusedError ? CurrentKeyReusedError : this)
  }
}

/** @deprecated Use `StoreBusyError` of `holdfast/ports`, which has the code `busy`. */
export class StoreBusyError extends CurrentStoreBusyError {
  override readonly code: string = 'store-busy'

  /** Also matches the error with the current code, which was not translated. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    // biome-ignore lint/complexity/noThisInStatic: a subclass must match only its own instances
    return isInstance(value, this === StoreBusyError ? CurrentStoreBusyError : this)
  }
}

function isInstance(value: unknown, { prototype }: { readonly prototype: object }): boolean {
  return Object.prototype.isPrototypeOf.call(prototype, value as object)
}

/** Throws the error with the code that it had in 0.1. */
export function rethrow(error: unknown): never {
  if (!isHoldfastError(error)) throw error
  const options = { cause: error, details: error.details }
  if (error.code === 'busy') throw new StoreBusyError(error.message, options)
  if (error.code === 'id-reused') throw new KeyReusedError(error.message, options)
  throw error
}
