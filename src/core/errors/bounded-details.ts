/**
 * The `details` of an error in the form in which they are transmitted or stored.
 */
import type { HoldfastError } from './errors.ts'

/** JSON, with a `bigint` as a string. Details that are too long or circular become `{ truncated: true }`. */
export function boundedDetails(
  error: HoldfastError,
  lengthMax: number,
): { details?: Readonly<Record<string, unknown>> } {
  try {
    const text = JSON.stringify(error.details, (_, value: unknown) =>
      typeof value === 'bigint' ? String(value) : value,
    )
    if (text === undefined || text === '{}') return {}
    if (text.length > lengthMax) return { details: { truncated: true } }
    return { details: JSON.parse(text) }
  } catch {
    return { details: { truncated: true } } // circular
  }
}
