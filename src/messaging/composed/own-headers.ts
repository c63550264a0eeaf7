/**
 * Headers that the composed store adds on the way and takes off again.
 */
import type { QueueMessage } from '../../ports/queue-store.ts'

/** Which copy of its id this is. */
export const noteHeader = 'holdfast-copy'
/** Wall time in milliseconds before which it must not be delivered. */
export const dueHeader = 'holdfast-due'

/** Attempts before this copy was made. */
export const attemptsHeader = 'holdfast-attempts'

export interface OwnHeaders {
  readonly copy: string | undefined
  readonly dueMs: number | undefined
  readonly attempts: number
  /** As its sender gave it. */
  readonly message: QueueMessage
}

/** Another program may have written it. */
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
