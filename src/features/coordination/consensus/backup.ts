/**
 * The backup of a state machine, which is a stored format.
 */
import { FormatTooNewError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { digestOf } from './digest.ts'
import { exactJson } from './json.ts'

/** What `backup()` returns. Store it as JSON, and pass it as `restore` without changes. It is not encrypted. */
export interface StateMachineBackup<State = unknown> {
  readonly format: 1
  /** The highest `version` that has written. */
  readonly version: number
  /** How many log entries it covers. Of two backups of one group, the one with more is the later. */
  readonly applied: number
  readonly state: State
  /** What JSON cannot express of the state, such as an object that is in two places. */
  readonly marks: readonly unknown[]
  /** The remembered command ids, with their results. */
  readonly ids: readonly unknown[]
}

export interface StoredBackup extends StateMachineBackup {
  /** Of `state`, if there are `marks`, because they depend on the order of its properties. */
  readonly checksum?: string
}

/** @returns the backup as JSON. @throws {InvalidArgumentError} @throws {FormatTooNewError} */
export function validateBackup(
  node: HoldfastNode,
  subject: string,
  backup: StoredBackup,
  ownVersion: number,
): string {
  const { format, version, state, marks, checksum, ids } = backup ?? {}
  if (format > 1 || version > ownVersion) {
    throw new FormatTooNewError(
      `restore of ${subject} has version ${version} in format ${format}; this process knows version ${ownVersion} in format 1`,
    )
  }
  const isList = (list: unknown, ...types: string[]): boolean =>
    Array.isArray(list) &&
    list.every((item) => Array.isArray(item) && types.every((type, at) => typeof item[at] === type))
  const hasParts = state !== undefined && isList(marks, 'number') && isList(ids, 'string', 'string')
  if (format !== 1 || !Number.isInteger(version) || !hasParts) {
    throw new InvalidArgumentError(
      `restore of ${subject} is no backup; expected what backup() returned, parsed if it was stored as JSON`,
    )
  }
  const json = exactJson(`restore of ${subject}`, { version, state, marks, ids })
  if (checksum !== undefined && checksum !== digestOf(node, JSON.stringify(state))) {
    throw new InvalidArgumentError(
      `the state in restore of ${subject} was edited, or its properties were reordered; expected what backup() returned. Store a backup as text, because a type such as jsonb sorts properties`,
    )
  }
  return json
}
