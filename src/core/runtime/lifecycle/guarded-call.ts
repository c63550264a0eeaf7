/**
 * Calls a user's callback whose result nobody awaits, such as a listener. Users pass async functions where the type says
 * `void`, and an unhandled rejection would end their process.
 */

/** Passes a thrown error or a rejection to `onError`. */
export function guardedCall(callback: () => unknown, onError: (error: unknown) => void): void {
  try {
    catchRejection(callback(), onError)
  } catch (error) {
    onError(error)
  }
}

/** For a callback that must be synchronous. @returns whether `result` is a promise. */
export function catchRejection(result: unknown, onError: (error: unknown) => void): boolean {
  if (typeof (result as PromiseLike<unknown> | undefined)?.then !== 'function') return false
  Promise.resolve(result).catch(onError)
  return true
}
