/**
 * Fits a reason, error message or label into a record, so that its text never stops the work that it describes.
 */

/** For the reason of a refusal. */
export const refusalLengthMax = 1_000

/** The result has at most `lengthMax` characters, ends with `…` if it was cut, and has no NUL or lone surrogate, which stores reject. */
export function shorten(text: string, lengthMax: number): string {
  const cut = text.length > lengthMax ? `${text.slice(0, lengthMax - 1)}…` : text
  return cut.replaceAll('\0', '').toWellFormed()
}
