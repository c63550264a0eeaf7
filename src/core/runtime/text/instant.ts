/**
 * Times that users' data carries as text. `Date.parse` finds a date in "order 1", moves 30 February into March, and reads
 * a time without a zone in that of the process.
 */

/** ISO 8601, and the variants that Postgres, Python, Go and Ruby print. */
const pattern =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:Z|UTC|GMT|([+-]\d\d)(?::?(\d\d))?(?: [A-Z]{3,5})?))?$/i

/** @returns milliseconds since 1970, or `undefined` unless it is a date (at midnight UTC) or a time with a zone. */
export function parseInstant(text: string): number | undefined {
  const match = text.length <= 100 ? pattern.exec(text.trim()) : null
  if (match === null) return undefined
  const [, day = '', time = '00:00', second = '00', fraction = '', hours = '+00', minutes = '00'] =
    match
  const dayMs = Date.parse(day)
  if (Number.isNaN(dayMs) || new Date(dayMs).getUTCDate() !== Number(day.slice(8))) return undefined
  const milliseconds = fraction.padEnd(3, '0').slice(0, 3)
  const atMs = Date.parse(`${day}T${time}:${second}.${milliseconds}${hours}:${minutes}`)
  return Number.isNaN(atMs) ? undefined : atMs
}

/** As milliseconds, these are early in 1970. As seconds, they are the years 2001 to 2100. */
export const looksLikeSeconds = (at: number): boolean => at >= 1e9 && at < 4_133_980_800
