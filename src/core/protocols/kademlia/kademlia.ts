/**
 * Kademlia as a pure state machine. This file handles the inputs, and `types.ts` states the guarantees.
 */
import { onLeave, ping, repairNear, retryRequests, send, updateContact } from './contacts.ts'
import { probe, probeSeeds, refresh, republish } from './maintenance.ts'
import { requireMessage } from './message.ts'
import { beginRepairs, type OnComplete, read, write } from './replication.ts'
import type { Member } from './routing-table.ts'
import { initialState, type State } from './state.ts'
import type { Kademlia, KademliaMessage, KademliaOptions } from './types.ts'
import { replyTo } from './values.ts'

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
