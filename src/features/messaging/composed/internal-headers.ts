/**
 * Headers that the composed store adds when it publishes, and removes before delivery.
 */
import type { QueueMessage } from '../../../core/ports/queue-store.ts'

/** The token of this publish attempt. */
export const copyHeader = 'holdfast-copy'
/** Wall time in milliseconds before which it must not be delivered. */
export const dueHeader = 'holdfast-due'

/** Attempts before this copy was made. */
export const attemptsHeader = 'holdfast-attempts'

export interface InternalHeaders {
  readonly copy: string | undefined
  readonly dueMs: number | undefined
  readonly attempts: number
  /** The message without these headers. */
  readonly message: QueueMessage
}

/** Tolerates invalid values, because another program may have written the header. */
const parseNumber = (text: string | undefined): number | undefined =>
  text !== undefined && Number.isFinite(Number(text)) ? Number(text) : undefined

export function splitInternalHeaders(message: QueueMessage): InternalHeaders {
  const { headers, ...rest } = message
  const {
    [copyHeader]: copy,
    [dueHeader]: due,
    [attemptsHeader]: before,
    ...others
  } = headers ?? {}
  const internal = { copy, dueMs: parseNumber(due), attempts: parseNumber(before) ?? 0 }
  if (copy === undefined && due === undefined) return { ...internal, message }
  const isEmpty = Object.keys(others).length === 0
  return { ...internal, message: isEmpty ? rest : { ...rest, headers: others } }
}
