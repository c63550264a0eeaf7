/**
 * The state of one member of Kademlia, on which the other files of this folder work.
 */
import type { Outgoing } from '../machine.ts'
import { type Member, RoutingTable } from './routing-table.ts'
import {
  defaultTuning,
  type KademliaEvent,
  type KademliaMessage,
  type KademliaOptions,
  type Reply,
  type Request,
  type Settings,
  type Version,
} from './types.ts'

export interface PendingRequest {
  readonly to: string
  readonly request: Request
  /** Called once; with `undefined` if no reply came. */
  readonly done: (reply: Reply | undefined) => void
  attempts: number
  dueAtMs: number
}

export interface StoredValue {
  /** The id of its key. */
  readonly target: number
  readonly value: string
  readonly version: Version
  readonly expiresAtMs: number
  /** Since when enough closer members are known to have it. */
  surplusSinceMs: number | undefined
}

export interface State {
  readonly settings: Settings
  readonly self: Member
  readonly incarnation: number
  readonly table: RoutingTable
  phase: 'new' | 'member' | 'leaving' | 'left'
  nowMs: number
  seeds: ReadonlyMap<string, Member>
  /** Until when lookups skip a member that did not answer, though others still name it. */
  readonly silentUntilMs: Map<string, number>
  /** While this member leaves: who has refused a value because it leaves too. */
  readonly leavers: Set<string>
  readonly pinged: Set<string>
  /** By request id, in the order of `dueAtMs`. */
  readonly pending: Map<number, PendingRequest>
  readonly values: Map<string, StoredValue>
  characters: number
  /** Keys whose copies are to be checked as soon as possible, and at the next probe. */
  readonly toRepair: Set<string>
  readonly toRepairLater: Set<string>
  repairsInFlight: number
  send: Outgoing<KademliaMessage>[]
  events: KademliaEvent[]
}

export const randomId = (random: () => number): number => Math.floor(random() * 2 ** 53)

export function initialState(options: KademliaOptions): State {
  const settings: Settings = Object.assign({}, defaultTuning, options)
  const self = { address: options.self, id: options.hash(options.self) }
  return {
    settings,
    self,
    incarnation: randomId(options.random),
    table: new RoutingTable(self.id, settings.bucketSize),
    phase: 'new',
    nowMs: 0,
    seeds: new Map(),
    silentUntilMs: new Map(),
    leavers: new Set(),
    pinged: new Set(),
    pending: new Map(),
    values: new Map(),
    characters: 0,
    toRepair: new Set(),
    toRepairLater: new Set(),
    repairsInFlight: 0,
    send: [],
    events: [],
  }
}
