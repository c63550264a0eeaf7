/**
 * The ports that are split off from `records`, so that hot data can be on another engine than transactions. To a driver they are all
 * `records`. Each owns some spaces of that store.
 */
import { entrySpacePrefix } from './data/entry-store.ts'

export const recordPorts = ['sessions', 'stores', 'idempotency', 'counters'] as const
export type RecordPort = (typeof recordPorts)[number]

export const isRecordPort = (name: string): name is RecordPort =>
  (recordPorts as readonly string[]).includes(name)

/** A feature that gets a new space must add it here, or `holdfast move` leaves it with `records`. */
export function portOfSpace(space: string): RecordPort | 'records' {
  if (/^session(-epoch|-owner)?:/.test(space)) return 'sessions'
  if (space.startsWith(entrySpacePrefix)) return 'stores'
  if (/^idempotency($|-)/.test(space)) return 'idempotency'
  if (/^counter($|-)/.test(space)) return 'counters'
  return 'records'
}

/**
 * A space on the engine of `records`. It has a record for each space of the port that is kept elsewhere, whose value is the name of
 * that engine as JSON. These records are not encrypted, and a move does not copy them.
 */
export const placementSpace = (port: RecordPort): string => `placement:${port}`

export const isPlacementSpace = (space: string): boolean => space.startsWith('placement:')

/** Has what the running processes announce. Like a placement, it describes one store. */
export const servedNamesSpace = 'served-names'
