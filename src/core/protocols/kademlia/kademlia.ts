/**
 * Kademlia as a pure state machine. This file handles the inputs, and `types.ts` states the guarantees.
 */

import { CorruptDataError } from '../../errors/errors.ts'
import { onLeave, ping, repairNear, retryRequests, send, updateContact } from './contacts.ts'
import { lookUp } from './lookup.ts'
import { beginRepairs, type OnComplete, read, write } from './replication.ts'
import type { Member } from './routing-table.ts'
import { initialState, type State } from './state.ts'
import type { Kademlia, KademliaMessage, KademliaOptions } from './types.ts'
import { liveValue, replyTo } from './values.ts'

/** Further reads and writes wait, so that a burst does not overflow the buffers of sockets. */
const operationsInFlightMax = 32

export function kademlia(options: KademliaOptions): Kademlia {
  const state = initialState(options)
  const { settings, self, table } = state
  const periodic = [
    { run: probe, everyMs: settings.probeEveryMs, dueAtMs: Infinity },
    { run: refresh, everyMs: settings.refreshEveryMs, dueAtMs: Infinity },
    { run: republish, everyMs: settings.republishEveryMs, dueAtMs: Infinity },
  ]
  const waiting: (() => void)[] = []
  let inFlight = 0
  /** Those that left the list since may be leaving too, and wait for this member. */
  let seedsAtLeave: readonly string[] = []
  const complete: OnComplete = (event) => {
    inFlight -= 1
    state.events.push(event)
  }

  /** Takes an input, then begins the work for which there is room. */
  function step(nowMs: number, input: () => void): void {
    if (state.phase === 'left') return
    state.nowMs = nowMs
    input()
    while (inFlight < operationsInFlightMax && waiting.length > 0) {
      inFlight += 1
      waiting.shift()?.()
    }
    beginRepairs(state)
    if (state.phase !== 'leaving' || inFlight + state.repairsInFlight > 0) return
    // Seeds too: a member may have this one as a contact without being one here.
    for (const address of new Set([...table.contacts.keys(), ...seedsAtLeave]))
      send(state, address, 0, { type: 'leave' })
    state.phase = 'left'
    state.events.push({ type: 'left' })
  }

  return {
    join: (nowMs, seeds) =>
      step(nowMs, () => {
        replaceSeeds(state, seeds)
        if (state.phase !== 'new') return probeSeeds(state)
        state.phase = 'member'
        // Jitter keeps members that start together from running their tasks in lockstep.
        for (const task of periodic)
          task.dueAtMs = nowMs + Math.ceil(task.everyMs * (1 - settings.random() / 2))
        refresh(state, () => state.events.push({ type: 'joined' }))
      }),
    get: (nowMs, id, key) => step(nowMs, () => waiting.push(() => read(state, id, key, complete))),
    set: (nowMs, id, request) =>
      step(nowMs, () => waiting.push(() => write(state, id, request, complete))),
    leave: (nowMs) =>
      step(nowMs, () => {
        state.phase = 'leaving'
        seedsAtLeave = [...state.seeds.keys()]
        for (const task of periodic) task.dueAtMs = Infinity
        republish(state)
      }),
    receive: (nowMs, from, message) => step(nowMs, () => receive(state, from, message)),
    tick: (nowMs) =>
      step(nowMs, () => {
        retryRequests(state)
        for (const task of periodic) {
          if (task.dueAtMs > nowMs) continue
          task.dueAtMs = nowMs + task.everyMs
          task.run(state)
        }
      }),
    wakeAtMs() {
      if (state.phase === 'left') return Infinity
      let atMs = state.pending.values().next().value?.dueAtMs ?? Infinity
      for (const { dueAtMs } of periodic) atMs = Math.min(atMs, dueAtMs)
      return atMs
    },
    take() {
      const outputs = { send: state.send, events: state.events }
      state.send = []
      state.events = []
      return outputs
    },
    view: () => ({
      self: self.address,
      id: self.id,
      buckets: table.view(),
      values: [...state.values].map(([key, { value, version }]) => ({ key, value, version })),
    }),
    counts: () => ({
      contacts: table.contacts.size,
      values: state.values.size,
      repairs: state.toRepair.size + state.repairsInFlight,
    }),
  }
}

function replaceSeeds(state: State, addresses: readonly string[]): void {
  const seeds = new Map<string, Member>()
  for (const address of addresses) {
    if (address === state.self.address) continue
    seeds.set(address, state.seeds.get(address) ?? { address, id: state.settings.hash(address) })
  }
  for (const [address, seed] of state.seeds) {
    if (seeds.has(address)) continue
    // It has probably died. It may have had copies even if its bucket here had no room for it.
    if (state.table.contacts.has(address)) ping(state, address)
    else repairNear(state, seed)
  }
  state.seeds = seeds
}

function receive(state: State, from: string, message: KademliaMessage): void {
  requireMessage(message)
  const { id, incarnation, body } = message
  if (from === state.self.address) return
  if (body.type === 'leave') {
    onLeave(state, from, incarnation)
  } else if (body.type === 'reply') {
    const pending = state.pending.get(id)
    if (pending?.to !== from) return
    state.pending.delete(id)
    updateContact(state, from, incarnation)
    pending.done(body)
  } else {
    send(state, from, id, replyTo(state, body))
    updateContact(state, from, incarnation)
  }
}

// The periodic work of a Kademlia member: probes of seeds, the refresh of buckets, expiry and republishing.

/** Pings up to `bucketSize` seeds that the table lacks and has room for. */
function probeSeeds(state: State): void {
  const { table, settings } = state
  const missing = [...state.seeds.values()].filter(
    ({ address, id }) => !table.contacts.has(address) && table.hasCapacity(id),
  )
  for (let count = 0; count < settings.bucketSize && missing.length > 0; count++) {
    const [seed] = missing.splice(Math.floor(settings.random() * missing.length), 1) as [Member]
    ping(state, seed.address)
  }
}

function probe(state: State): void {
  for (const [address, untilMs] of state.silentUntilMs) {
    if (untilMs <= state.nowMs) state.silentUntilMs.delete(address)
  }
  for (const key of state.toRepairLater) state.toRepair.add(key)
  state.toRepairLater.clear()
  probeSeeds(state)
}

/** Looks up this member's id, then a random id in each bucket that this first lookup has not covered. */
function refresh(state: State, done?: () => void): void {
  const { self, table, settings } = state
  for (const key of state.values.keys()) liveValue(state, key)
  function refreshFrom(index: number): void {
    if (index === 32) {
      done?.()
      return
    }
    const target = (self.id ^ Math.floor(2 ** index * (1 + settings.random()))) >>> 0
    lookUp(state, target, { type: 'find-node', target }, () => refreshFrom(index + 1))
  }
  lookUp(state, self.id, { type: 'find-node', target: self.id }, ({ responders }) => {
    const furthest = responders[settings.bucketSize]
    refreshFrom(furthest === undefined ? 32 : table.indexOf(furthest.id))
  })
}

function republish(state: State): void {
  for (const key of state.values.keys()) state.toRepair.add(key)
}

const isName = (value: unknown): boolean => typeof value === 'string' && value.length <= 512
const isVersion = (value: unknown): boolean =>
  Array.isArray(value) && value.length === 2 && value.every(Number.isFinite)

function isBody(body: KademliaMessage['body']): boolean {
  switch (body?.type) {
    case 'ping':
    case 'leave':
      return true
    case 'find-node':
      return Number.isInteger(body.target)
    case 'find-value':
    case 'find-version':
      return isName(body.key)
    case 'store': {
      const { key, copy } = body
      if (!isName(key) || typeof copy?.value !== 'string') return false
      return isVersion(copy.version) && Number.isFinite(copy.retainMs)
    }
    case 'reply': {
      const { contacts = [], version, value = '' } = body
      if (!Array.isArray(contacts) || contacts.length > 64 || !contacts.every(isName)) return false
      return typeof value === 'string' && (version === undefined || isVersion(version))
    }
    default:
      return false
  }
}

/**
 * Validation of Kademlia's messages, before they change any state.
 * @throws {CorruptDataError}
 */
function requireMessage(message: KademliaMessage): void {
  if (Number.isFinite(message?.id) && Number.isFinite(message.incarnation) && isBody(message.body))
    return
  throw new CorruptDataError('a message of the hash table is malformed')
}
