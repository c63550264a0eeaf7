/**
 * Requests of ZooKeeper's protocol and how their answers are read.
 */

import { errorForCode } from './errors.ts'
import type { JuteReader, JuteWriter } from './jute.ts'

/** What is known of a node. Numbers of transactions (`zxid`) grow over the whole store. */
export interface Stat {
  /** The transaction that created it. */
  readonly created: bigint
  /** When it was created, in ms since 1970 by the leader's clock. */
  readonly createdMs?: number
  /** The transaction that wrote its value last. */
  readonly modified: bigint
  /** How often its value was written since it was created. */
  readonly version: number
  /** The session with which it vanishes; 0: none. */
  readonly owner: bigint
  readonly childrenCount: number
}

export interface Node {
  readonly value: string
  readonly stat: Stat
}

/**
 * `ephemeral` nodes vanish with their session, `sequential` ones get a number behind their name, and a `container` is
 * deleted by the server some time after its last child.
 */
export type NodeKind =
  'persistent' | 'sequential' | 'ephemeral' | 'ephemeral-sequential' | 'container'

export type Change =
  | {
      readonly create: string
      readonly value: string
      readonly kind?: NodeKind
      /** With a login, and only in `change`: other users who may create nodes in its parent may create nodes in it too. */
      readonly shared?: boolean
      /** With a login, and only in `change`: users who may create nodes in its parent have the same permissions on it. */
      readonly inheritsAcl?: boolean
    }
  /** Version -1: whichever it has. */
  | { readonly set: string; readonly value: string; readonly version: number }
  | { readonly delete: string; readonly version: number }

export function pathOf(change: Change): string {
  if ('create' in change) return change.create
  return 'set' in change ? change.set : change.delete
}

export type Acl = readonly {
  readonly permissions: number
  readonly scheme: string
  readonly id: string
}[]

export const permissions = { read: 1, create: 4, all: 31 } as const

export function readAcl(reader: JuteReader): Acl {
  const access: Acl[number][] = []
  for (let left = reader.int(); left > 0; left -= 1) {
    access.push({ permissions: reader.int(), scheme: reader.text(), id: reader.text() })
  }
  return access
}

export const requestTypes = {
  create: 15,
  delete: 2,
  exists: 3,
  get: 4,
  set: 5,
  getAccess: 6,
  children: 8,
  sync: 9,
  ping: 11,
  multi: 14,
  createContainer: 19,
  login: 100,
  setWatches: 101,
  close: -11,
} as const

const flags: Readonly<Record<NodeKind, number>> = {
  persistent: 0,
  ephemeral: 1,
  sequential: 2,
  'ephemeral-sequential': 3,
  container: 4,
}

export function typeOf(change: Change): number {
  if ('set' in change) return requestTypes.set
  if ('delete' in change) return requestTypes.delete
  return change.kind === 'container' ? requestTypes.createContainer : requestTypes.create
}

export function writeChange(writer: JuteWriter, change: Change, access: Acl): JuteWriter {
  if ('delete' in change) return writer.text(change.delete).int(change.version)
  if ('set' in change) return writer.text(change.set).text(change.value).int(change.version)
  writer.text(change.create).text(change.value).int(access.length)
  for (const { permissions, scheme, id } of access) writer.int(permissions).text(scheme).text(id)
  return writer.int(flags[change.kind ?? 'persistent'])
}

export function readStat(reader: JuteReader): Stat {
  const created = reader.long()
  const modified = reader.long()
  const createdMs = Number(reader.long())
  reader.long() // when it was written
  const version = reader.int()
  reader.int() // changes of its children
  reader.int() // changes of its access list
  const owner = reader.long()
  reader.int() // length of its value
  const childrenCount = reader.int()
  reader.long() // the last transaction that changed its children
  return { created, createdMs, modified, version, owner, childrenCount }
}

/** The result of a change: the path of the node and its `stat`. A deletion has no `stat`. */
export interface Changed {
  readonly path: string
  readonly stat: Stat | undefined
}

export function readChangeResult(reader: JuteReader, change: Change): Changed {
  if ('delete' in change) return { path: change.delete, stat: undefined }
  if ('set' in change) return { path: change.set, stat: readStat(reader) }
  return { path: reader.text(), stat: readStat(reader) }
}

export function writeMulti(
  writer: JuteWriter,
  changes: readonly Change[],
  access: Acl,
): JuteWriter {
  for (const change of changes) {
    writer.int(typeOf(change)).bool(false).int(-1)
    writeChange(writer, change, access)
  }
  return writer.int(-1).bool(true).int(-1)
}

const failedType = -1
/** The code of a change that was aborted because another one failed. */
const abortedCode = -2

/** Within a multi, servers return only the path for a create. */
const plainCreateType = 1

/**
 * @param zxid The zxid of the response, which is that of the transaction.
 * @throws The error of the change that aborted it.
 */
export function readMultiResults(
  reader: JuteReader,
  changes: readonly Change[],
  zxid: bigint,
): Changed[] {
  const results: Changed[] = []
  let refusal: Error | undefined
  for (const change of changes) {
    const type = reader.int()
    reader.bool()
    reader.int()
    if (type === plainCreateType) {
      const stat = { created: zxid, modified: zxid, version: 0, owner: 0n, childrenCount: 0 }
      results.push({ path: reader.text(), stat })
      continue
    }
    if (type !== failedType) {
      results.push(readChangeResult(reader, change))
      continue
    }
    const code = reader.int()
    if (code !== 0 && code !== abortedCode) refusal ??= errorForCode(code, pathOf(change))
  }
  if (refusal !== undefined) throw refusal
  return results
}
