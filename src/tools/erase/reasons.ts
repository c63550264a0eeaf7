/**
 * Why an item remains, and what an operator can do about it.
 */
import type { ErasureReason } from './types.ts'

export interface Obstacle {
  readonly reason: ErasureReason
  readonly remedy: string
}

const obstacle =
  (reason: ErasureReason) =>
  (remedy: string): Obstacle => ({ reason, remedy })

export const unfinished: (remedy: string) => Obstacle = obstacle('unfinished')
export const immutable: (remedy: string) => Obstacle = obstacle('immutable')
export const inUse: (remedy: string) => Obstacle = obstacle('in-use')

export const notConfirmed: Obstacle = {
  reason: 'not-confirmed',
  remedy: 'repeat with --confirm, or with confirm: true',
}
export const unfinishedWork: Obstacle = unfinished('let it end or cancel it, and erase again')
export const keptId: Obstacle = {
  reason: 'prevents-repeat',
  remedy: 'its id holds the value, and is deleted when its retention is over',
}
export const expiring: Obstacle = inUse('it expires by itself once it is no longer used')
export const unreadable: Obstacle = {
  reason: 'unreadable',
  remedy:
    'it may hold the value; give all secrets of the application (HOLDFAST_SECRETS). Otherwise it is damaged, or too large when decompressed',
}
export const contended: Obstacle = {
  reason: 'failed',
  remedy: 'it kept changing while it was erased; erase again',
}
/** The message of an error is left out, because it may quote a part of a key. */
export const failed = (code: string): Obstacle => ({
  reason: 'failed',
  remedy: `the store answered with the error "${code}"; erase again`,
})
