/**
 * Gossip with anti-entropy (Demers and others, 1987), as a pure machine. In each round a member calls a random peer.
 * Both send the root hash of their state and their latest changes, in one datagram each. If they still differ, they
 * descend their Merkle trees in turns. No exchange has state: what is lost, a later round does again.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { type Entry, entryBytes, isEntry } from '../crdt/entry.ts'
import { branches, depth, type Path } from '../crdt/hash-tree.ts'
import type { Replica } from '../crdt/replica.ts'
import type { Machine, Outgoing, Outputs } from '../machine.ts'
import { Rumors } from './rumors.ts'
import { datagramBytes, isCount, isList } from './wire.ts'

export interface GossipSettings<State extends Replica> {
  /** Write to it at any time. */
  readonly replica: State
  readonly everyMs: number
  /** Uniform in [0, 1). */
  readonly random: () => number
  /** Whether the caller gives entries, takes them, or both, which is the default. */
  readonly mode?: 'push' | 'pull' | 'push-pull'
  /** A further check of entries that come in. */
  readonly accepts?: (entry: Entry) => boolean
}

type Subtree = readonly [path: Path, childHashes: readonly number[]]

/** A member that starts may lack the state, and one that stops will not keep it. */
export type Phase = 'starting' | 'stopping'

export interface GossipMessage {
  readonly kind: 'digest' | 'repair'
  readonly crdt: string
  readonly fromCaller: boolean
  readonly phase?: Phase
  /** The root hash of the sender. */
  readonly hash: number
  readonly entries: readonly Entry[]
  /** Subtrees that differ, for the receiver to compare. */
  readonly compare: readonly Subtree[]
  /** Subtrees whose entries the sender asks for. */
  readonly want: readonly Path[]
}

/** `agreed`: the peer has the same state. `full`: entries of the peer found no room. */
export interface GossipEvent {
  readonly kind: 'agreed' | 'full'
  readonly peer: string
  readonly phase?: Phase | undefined
}

interface Repair {
  readonly entries: Entry[]
  readonly compare: Subtree[]
  readonly want: Path[]
  availableBytes: number
}

const rumorBytesMax = datagramBytes - 130
/** A repair ends with the entry that exceeds this. The rest waits for a later round. */
const repairBytesMax = 2 ** 20
const subtreesMax = 4_096
/** Sending a subtree this small is cheaper than comparing another level. */
const smallSubtree = 4

export class Gossip<State extends Replica = Replica>
  implements Machine<GossipMessage, GossipEvent>
{
  readonly replica: State
  /** Told to every peer. Absent between start and stop. */
  phase: Phase | undefined
  private readonly settings: GossipSettings<State>
  private readonly rumors = new Rumors<Entry>(16)
  private others: readonly string[] = []
  /** A member that knows no peers takes a caller as its peer until this time: the list may lag. */
  private callerUntilMs = Infinity
  private roundAtMs: number
  private send: Outgoing<GossipMessage>[] = []
  private events: GossipEvent[] = []

  constructor(nowMs: number, settings: GossipSettings<State>) {
    this.settings = settings
    this.replica = settings.replica
    this.roundAtMs = nowMs + settings.random() * settings.everyMs
    this.replica.listeners.push((entry) => {
      const [key, cells] = entry
      const bytes = entryBytes(entry)
      if (cells.length > 0 && bytes <= rumorBytesMax) this.rumors.add(key, entry, bytes)
      else this.rumors.delete(key)
    })
  }

  /** The others that this member may call. */
  peers(others: readonly string[]): void {
    this.others = others
    this.callerUntilMs = Infinity
  }

  /** Calls a random peer now. @returns `false` if there is none. */
  call(except?: ReadonlySet<string>): boolean {
    const others = except ? this.others.filter((peer) => !except.has(peer)) : this.others
    const peer = others[Math.floor(this.settings.random() * others.length)]
    if (peer !== undefined) this.sendDigest(peer, true)
    return peer !== undefined
  }

  /** @throws {InvalidArgumentError} the message is malformed; nothing has changed. */
  receive(nowMs: number, peer: string, message: GossipMessage): void {
    const { replica } = this
    if (!this.isWellFormed(message)) {
      throw new InvalidArgumentError(`expected gossip about the type ${replica.crdt}`)
    }
    if (message.fromCaller && (this.others.length === 0 || this.callerUntilMs < Infinity)) {
      this.others = [peer]
      this.callerUntilMs = nowMs + 10 * this.settings.everyMs
    }
    const refused = message.entries.filter((entry) => !replica.merge(entry))
    if (refused.length > 0) this.events.push({ kind: 'full', peer })
    const agrees = message.hash === replica.tree.hash
    if (agrees) this.events.push({ kind: 'agreed', peer, phase: message.phase })
    if (message.kind === 'digest' && message.fromCaller) this.sendDigest(peer, false)
    else if (!agrees) this.sendRepair(peer, message)
  }

  tick(nowMs: number): void {
    if (nowMs < this.roundAtMs) return
    this.roundAtMs = nowMs + this.settings.everyMs
    if (nowMs >= this.callerUntilMs) this.peers([])
    this.replica.sweep()
    this.call()
  }

  wakeAtMs(): number {
    return this.roundAtMs
  }

  take(): Outputs<GossipMessage, GossipEvent> {
    const { send, events } = this
    this.send = []
    this.events = []
    return { send, events }
  }

  view(): Readonly<Record<'hash' | 'keys' | 'bytes' | 'rumors' | 'peers', number>> {
    const { tree, bytes } = this.replica
    return {
      hash: tree.hash,
      keys: tree.count,
      bytes,
      rumors: this.rumors.size,
      peers: this.others.length,
    }
  }

  private sendsEntries(isCaller: boolean): boolean {
    return this.settings.mode !== (isCaller ? 'pull' : 'push')
  }

  private sendDigest(to: string, isCaller: boolean): void {
    const entries = this.sendsEntries(isCaller)
      ? this.rumors.take(rumorBytesMax, this.others.length + 1)
      : []
    this.post(to, 'digest', isCaller, { entries, compare: [], want: [], availableBytes: 0 })
  }

  /** Answers a digest or a repair that differs from this replica, one level further down the tree. */
  private sendRepair(to: string, message: GossipMessage): void {
    const isCaller = !message.fromCaller
    const availableBytes = this.sendsEntries(isCaller) ? repairBytesMax : 0
    const repair: Repair = { entries: [], compare: [], want: [], availableBytes }
    if (message.kind === 'digest') this.compare(repair, [], message.hash)
    for (const path of message.want) this.addEntries(repair, path)
    // A random start keeps a persistent difference from using up the size limit in every round.
    const first = Math.floor(this.settings.random() * branches)
    for (const [path, hashes] of message.compare) {
      for (let index = 0; index < branches; index++) {
        const digit = (first + index) % branches
        this.compare(repair, [...path, digit], hashes[digit] ?? 0)
      }
    }
    if (repair.entries.length + repair.compare.length + repair.want.length === 0) return
    this.post(to, 'repair', isCaller, repair)
  }

  /** Handles one subtree: sends it if the peer has none, exchanges it if it is small, and otherwise descends. */
  private compare(repair: Repair, path: Path, theirHash: number): void {
    const node = this.replica.tree.at(path)
    if ((node?.hash ?? 0) === theirHash) return
    if (theirHash === 0) this.addEntries(repair, path)
    else if (node === undefined || node.count <= smallSubtree || path.length === depth) {
      this.addEntries(repair, path)
      if (repair.want.length < subtreesMax) repair.want.push(path)
    } else if (repair.compare.length < subtreesMax) repair.compare.push([path, node.childHashes()])
  }

  private addEntries(repair: Repair, path: Path): void {
    this.replica.tree.at(path)?.every((entry) => {
      if (repair.availableBytes <= 0) return false
      repair.entries.push(entry)
      repair.availableBytes -= entryBytes(entry)
      return true
    })
  }

  private post(to: string, kind: GossipMessage['kind'], fromCaller: boolean, repair: Repair): void {
    const { entries, compare, want } = repair
    const { crdt, tree } = this.replica
    const message = { kind, crdt, fromCaller, hash: tree.hash, entries, compare, want }
    this.send.push({ to, message: this.phase ? { ...message, phase: this.phase } : message })
  }

  private isWellFormed({ crdt, hash, entries, compare, want }: GossipMessage): boolean {
    const { replica, accepts } = this.settings
    const isValid = (entry: Entry) =>
      isEntry(entry) && replica.accepts(entry) && accepts?.(entry) !== false
    return (
      crdt === replica.crdt &&
      isCount(hash) &&
      isList(entries, repairBytesMax / 16, isValid) &&
      isList(compare, subtreesMax, isSubtree) &&
      isList(want, subtreesMax, (path) => isList(path, depth, isCount))
    )
  }
}

function isSubtree(subtree: Subtree): boolean {
  return isList(subtree?.[0], depth - 1, isCount) && isList(subtree[1], branches, isCount)
}
