/**
 * Reports the end of a run, whether a worker or a command has ended it.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { StoredEnd } from '../core/values.ts'

export function reportEnd(
  { observer }: HoldfastNode,
  about: { readonly workflow: string; readonly id: string },
  status: StoredEnd['status'],
  error?: string,
): void {
  observer.event('workflowEnded', { ...about, status, ...(error === undefined ? {} : { error }) })
}
