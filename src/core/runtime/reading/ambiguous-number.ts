/**
 * Numbers that operators type. `1.000` is one in some countries and a thousand in others, so no command guesses.
 */

export const isAmbiguousNumber = (text: string): boolean =>
  /^[+-]?[1-9]\d{0,2}\.\d{3}$/.test(text.trim())

/** Both readings of an ambiguous number, in forms that are accepted. */
export function unambiguousForms(text: string): string {
  const fraction = String(Number(text))
  return `${text.trim().replace('.', '')} or ${isAmbiguousNumber(fraction) ? `${fraction}0` : fraction}`
}
