/**
 * Reads JSON without rounding the integers beyond 2^53, such as 64-bit ids.
 */

/** The strings and numbers of valid JSON. A property's name includes its colon. */
const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"(?:\s*:)?|-?\d[\d.e+-]*/gi

/** @param text valid JSON. */
export const jsonTokens = (text: string): readonly string[] => text.match(tokenPattern) ?? []

export const isUnsafeInteger = (token: string): boolean =>
  /^-?[1-9]\d{15,}$/.test(token) && !Number.isSafeInteger(Number(token))

/**
 * Such an integer becomes the string of its digits.
 * @param isFromJavaScript then one that a `number` reproduces was a `number`, and stays one.
 */
export function parseExactJson(text: string, isFromJavaScript = false): unknown {
  const value: unknown = JSON.parse(text)
  if (!/\d{16}/.test(text)) return value
  const isKept = (token: string): boolean =>
    !isUnsafeInteger(token) || (isFromJavaScript && String(Number(token)) === token)
  return JSON.parse(text.replace(tokenPattern, (token) => (isKept(token) ? token : `"${token}"`)))
}
