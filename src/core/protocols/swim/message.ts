/** The messages of SWIM, and the order of precedence between two updates about one member. */
import { type MemberState, type MemberView, membersMax } from '../failure-detection/types.ts'
import { isCount, isList, isText, textBytes } from '../gossip/wire.ts'

/** A tuple, because twice as many fit into a datagram. Only the member itself raises its incarnation number. */
export type Update = readonly [
  process: string,
  incarnation: number,
  state: MemberState,
  address: string,
  metadata: string | null,
  /** The member whose probe failed, or empty if none did. */
  accuser: string,
]

export interface SwimMessage {
  /** Of a kind that it does not know, a member reads only the updates. So a later release can add kinds. */
  readonly kind: 'ping' | 'ping-req' | 'ack' | 'nack' | 'gossip' | 'sync' | 'sync-reply'
  readonly sender: string
  /** The probe that this belongs to, or 0. */
  readonly id: number
  /** The member that is probed, or empty. */
  readonly target: string
  /** It travels over TCP. */
  readonly stream: boolean
  readonly updates: readonly Update[]
}

const precedence: readonly MemberState[] = ['alive', 'suspect', 'dead', 'left']

/** A total order, so all members pick the same update. Address and metadata decide only between two starts. */
export function overrides(update: Update, current: Update): boolean {
  if (update[1] !== current[1]) return update[1] > current[1]
  if (update[2] !== current[2])
    return precedence.indexOf(update[2]) > precedence.indexOf(current[2])
  if (update[3] !== current[3]) return update[3] > current[3]
  return update[4] !== null && (current[4] === null || update[4] > current[4])
}

export function withState(update: Update, state: MemberState, accuser = ''): Update {
  const [process, incarnation, , address, metadata] = update
  return [process, incarnation, state, address, metadata, accuser]
}

export function viewOf([process, incarnation, state, , metadata]: Update): MemberView {
  return { process, incarnation, state, metadata }
}

export function updateBytes([process, , , address, metadata, accuser]: Update): number {
  return (
    31 + textBytes(process) + textBytes(address) + textBytes(metadata ?? '') + textBytes(accuser)
  )
}

export function isSwimMessage({ sender, id, target, stream, updates }: SwimMessage): boolean {
  const hasHeader = isText(sender, 300) && isCount(id) && isText(target, 300)
  return hasHeader && typeof stream === 'boolean' && isList(updates, membersMax + 2, isUpdate)
}

function isUpdate(update: Update): boolean {
  if (!Array.isArray(update) || update.length !== 6) return false
  const [process, incarnation, state, address, metadata, accuser] = update
  return (
    isText(process, 300) &&
    isCount(incarnation) &&
    precedence.includes(state) &&
    isText(address, 300) &&
    (metadata === null || isText(metadata, 32_768)) &&
    isText(accuser, 300)
  )
}
