/**
 * Headers that the composed store adds when it publishes, and removes before delivery.
 */
import type { QueueMessage } from '../../ports/queue-store.ts'

/** The token of this publish attempt. */
export const noteHeader = 'holdfast-copy'
/** Wall time in milliseconds before which it must not be delivered. */
export const dueHeader = 'holdfast-due'

/** Attempts before this copy was made. */
export const attemptsHeader = 'holdfast-attempts'

export interface OwnHeaders {
  readonly copy: string | undefined
  readonly dueMs: number | undefined
  readonly attempts: number
  /** The message without these headers. */
  readonly message: QueueMessage
}

/** Tolerates invalid values, because another program may have written the header. */
const number = (text: string | undefined): number | undefined =>
  text !== undefined && Number.isFinite(Number(text)) ? Number(text) : undefined

export function withoutOwnHeaders(message: QueueMessage): OwnHeaders {
  const { headers, ...rest } = message
  const {
    [noteHeader]: copy,
    [dueHeader]: due,
    [attemptsHeader]: before,
    ...others
  } = headers ?? {}
  const own = { copy, dueMs: number(due), attempts: number(before) ?? 0 }
  if (copy === undefined && due === undefined) return { ...own, message }
  const isEmpty = Object.keys(others).length === 0
  return { ...own, message: isEmpty ? rest : { ...rest, headers: others } }
}
