/**
 * What `holdfast move` stores in its source and its target, one JSON document for each namespace. A driver reads it when it opens.
 * This is a stored format.
 */

import { ConfigurationError } from '../../errors/errors.ts'
import { isRecordPort } from '../record-ports.ts'

export const movablePorts = [
  'jobs',
  'queues',
  'logs',
  'records',
  'leases',
  'registry',
  'rates',
  'sessions',
  'stores',
  'idempotency',
  'counters',
] as const
export type MovablePort = (typeof movablePorts)[number]

export interface MoveMark {
  /** `database` and `search` have a mark only in a target, and only while their copy is incomplete. */
  readonly ports: { readonly [Name in MovablePort | 'database' | 'search']?: PortMark | undefined }
}

export interface PortMark {
  /** Nodes work on a port that is `open` or `arrived`. */
  readonly state: 'leaving' | 'left' | 'arriving' | 'arrived' | 'open'
  /** The id of the move, which is the same on both sides. */
  readonly id: string
  /** The other side, without credentials. */
  readonly peer: string
  /**
   * A node adds this to the port's fencing tokens, versions or incarnations. The engine takes them from its clock, which was
   * behind the numbers of the source. In decimal digits.
   */
  readonly offset?: string | undefined
  /** The names of the drivers from which the port's data has come, in this and earlier moves. */
  readonly earlierEngines?: readonly string[] | undefined
  /** Until then, `additionSpace` has ids that were added on the source. */
  readonly additionsUntilMs?: number | undefined
  /** While `rates` are arriving: the move has none to copy or delete, so those in this store are its own. */
  readonly isUntouched?: true | undefined
}

/**
 * MariaDB and MySQL keep only a digest of each remembered id, so no target could store it in its own form. Every move stores them
 * as records of this space instead, with the digest as key and the answer as value.
 */
export const additionSpace = 'moved-additions'

export const parseMark = (text: string | undefined): MoveMark =>
  text === undefined ? { ports: {} } : (JSON.parse(text) as MoveMark)

/** A port that is split off from `records` has their mark, until it moves without them. */
export const markOf = ({ ports }: MoveMark, port: MovablePort): PortMark | undefined =>
  ports[port] ?? (isRecordPort(port) ? ports.records : undefined)

/** @returns why a node must not use this port. */
export function movedError(
  namespace: string,
  port: string,
  { state, peer }: PortMark,
): ConfigurationError | undefined {
  const subject = `the ${port} of the namespace "${namespace}"`
  const messages: Partial<Record<PortMark['state'], string>> = {
    left: `${subject} were moved to ${peer}; name that engine. To return to this one, move them back with "holdfast move --replace". The old copy here would repeat all work done since the move`,
    leaving: `${subject} are being moved to ${peer}. If that was interrupted, run the same "holdfast move" again, or give it up with "holdfast move --unlock" and the same --from and --namespace`,
    arriving: `${subject} are being moved here from ${peer}, and are incomplete. If that was interrupted, run the same "holdfast move" again, with --replace if it was given up`,
  }
  const message = messages[state]
  if (message === undefined) return undefined
  return new ConfigurationError(message, { details: { namespace, port, state, peer } })
}
