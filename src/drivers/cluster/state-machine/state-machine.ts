/**
 * The deterministic state machine behind leases, registry entries and records. It takes its time from the leader's stamps, and
 * that time never decreases.
 *
 * A new leader first commits `clock.lead`. From then on only its stamps are accepted, and they continue from the machine's
 * time at that point. The clock may therefore pause between leaders but never jumps ahead, so a change of leader can only
 * lengthen a lease. Commands stamped by a former leader are rejected.
 *
 * Every member applies each command of the log in the same steps: `applyCommand` checks the stamp, `advance` moves the
 * time and removes what has expired, `executeOnce` answers a client's retry from its session, and `execute` makes the
 * change. A command that fails gives an error as its reply and never throws. Only then does `notify` call this member's
 * listeners, so none of them sees a half-applied command.
 *
 * Only `state` is replicated. The other variables of the machine are derived from it, or local to this member.
 */

import {
  InvalidArgumentError,
  isHoldfastError,
  LimitExceededError,
} from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { MachineRestore, ReplicatedMachine } from '../../../core/protocols/hosts/raft/types.ts'
import { clientSessions, type SessionPicture } from '../../../core/protocols/sessions/sessions.ts'
import {
  subscribers as newSubscribers,
  type TopicSubscribers,
  topicSubscribers,
} from '../../../core/runtime/notifier.ts'
import { toWireError } from '../connection/error-codec.ts'
import { overheadBytes, textBytes } from '../quota/sizes.ts'
import { type Command, type CommandReply, decodeCommand, encodeReply } from './command.ts'
import { createExpiryIndex } from './expiry-index.ts'
import { type Keyspace, keyspace, writeCalls } from './keyspace.ts'
import { orderedMap } from './ordered-map.ts'
import { pendingRestore, restoreCalls } from './restore.ts'
import { snapshotChunks, snapshotTexts } from './snapshot.ts'
import { type KeyspaceFactory, snapshotLoader } from './snapshot-loader.ts'
import type { MachineState, PendingRestore } from './state.ts'

export interface ClusterMachine extends ReplicatedMachine {
  readonly state: Readonly<MachineState>
  /** The namespace as it is; an empty one if nothing was ever written there. */
  keyspace(namespace: string): Keyspace
  /** Notified after commands, on the topics `NAMESPACE registry` and `NAMESPACE records SPACE`. */
  readonly subscribers: TopicSubscribers
  /**
   * Subscribes to wake-ups for lease waiters.
   * @returns A function that unsubscribes.
   */
  listen(namespace: string, channel: string, listener: WakeListener): () => void
  /** Sets who is told, during a command, that a waiter of a lease has missed its turn. */
  onTurnMissed(listener: (namespace: string, name: string) => void): void
  /** The time of the next expiry, at which the leader must commit a command to advance the clock. */
  nextExpiryMs(): number | undefined
  beginRestore(): MachineRestore
  /** An estimate of the heap that the state takes, including a backup that is being restored. */
  sizeBytes(): number
  /** The same without that backup, in two parts. */
  usage(): Usage
  /** The state as text, for a backup. */
  texts(): Iterable<string>
  /**
   * Calls back after each command and each restore.
   * @returns A function that unsubscribes.
   */
  observe(applied: () => void): () => void
}

export interface Usage {
  /** Namespaces, records, counters and rate limits. */
  readonly records: number
  /** Leases, the registry and client sessions. */
  readonly other: number
}

export interface WakeListener {
  /** Receives `<attemptId> <delayMs>`. */
  wake(attempt: string): void
  /** Called after a snapshot is installed, because earlier wake-ups were skipped. */
  missed(): void
}

const sessionLimits = {
  sessionsMax: 10_000,
  ttlMs: 600_000,
  idleMinMs: 120_000,
  openMax: 1_024,
} as const
const namespacesMax: number = 1_000
const endpointsMax = 1_000
export const numbersPerMs = 1_024
/** The year 2248: until then numbers are exact as doubles. */
const wallMsMax = 2 ** 43
const encoder = new TextEncoder()

export function clusterMachine(): ClusterMachine {
  /** The topics and wake-ups of the command that is being applied. `notify` sends and clears them. */
  const topics = new Set<string>()
  let wakes: { readonly channel: string; readonly attempt: string }[] = []
  const listeners = new Map<string, WakeListener>()
  const subscribers = topicSubscribers()
  let turnMissed: ((namespace: string, name: string) => void) | undefined
  /** The next expiry of each namespace. `reindex` keeps this and `sizes` up to date. */
  const expiries = createExpiryIndex()
  const sizes = keyspaceSizes()
  const observers = newSubscribers()
  const state: MachineState = {
    clusterId: '',
    timeMs: 0,
    wallOffsetMs: 0,
    lastNumber: 0n,
    clockTerm: 0,
    doors: new Map(),
    sessions: clientSessions(sessionLimits, (text) => overheadBytes.clientResult + textBytes(text)),
    keyspaces: orderedMap(),
    restoring: undefined,
  }

  /** The next fencing token or record version. Numbers always grow, and keep up with the leaders' wall clocks. */
  function nextNumber(): bigint {
    const wallMs = Math.min(wallMsMax, state.timeMs + state.wallOffsetMs)
    const least = BigInt(wallMs) * BigInt(numbersPerMs)
    state.lastNumber = least > state.lastNumber ? least : state.lastNumber + 1n
    return state.lastNumber
  }

  function createKeyspace(namespace: string): Keyspace {
    return keyspace({
      nextNumber,
      changed: (topic) => void topics.add(`${namespace} ${topic}`),
      turnMissed: (name) => turnMissed?.(namespace, name),
      wake: (channel, attemptId) =>
        void wakes.push({ channel: `${namespace} ${channel}`, attempt: `${attemptId} 0` }),
    })
  }

  /** Call it after each change of a keyspace. */
  function reindex(namespace: string): void {
    const space = state.keyspaces.get(namespace)
    expiries.put(namespace, space?.nextExpiryMs())
    if (space !== undefined) sizes.update(namespace, space)
  }

  function advance(nowMs: number): void {
    if (nowMs > state.timeMs) state.timeMs = nowMs
    for (const namespace of [...expiries.until(state.timeMs)]) {
      state.keyspaces.get(namespace)?.expire(state.timeMs)
      reindex(namespace)
    }
    state.sessions.expire(state.timeMs)
  }

  function execute(index: number, { call, with: values, in: namespace = '' }: Command): unknown {
    const newId = `${state.clusterId.slice(0, 8)}-${index.toString(36)}`
    if (call === 'clock.tick') return undefined
    if (call === 'sessions.open') {
      return state.sessions.open(newId, state.timeMs) ? newId : undefined
    }
    const restore = getOwn(restoreCalls, call)
    if (restore !== undefined) {
      const reply = restore(state, createKeyspace, ...(values as never[]))
      for (const [name] of state.keyspaces.from('')) reindex(name)
      return reply
    }
    const write = getOwn(writeCalls, call)
    if (write === undefined) throw new InvalidArgumentError(`there is no "${call}"`)
    requireText('namespace', namespace, 100)
    const existing = state.keyspaces.get(namespace)
    if (existing === undefined && state.keyspaces.size >= namespacesMax) {
      throw new LimitExceededError(`there are ${namespacesMax} namespaces already`)
    }
    const space = existing ?? createKeyspace(namespace)
    if (existing === undefined) {
      state.keyspaces.set(namespace, space)
      state.restoring?.abandon()
    }
    try {
      return write(space, state.timeMs, ...(values as never[]))
    } finally {
      reindex(namespace)
    }
  }

  function respond(index: number, command: Command): CommandReply {
    try {
      return { answer: execute(index, command) }
    } catch (error) {
      const encodedError = isHoldfastError(error) ? toWireError(error) : undefined
      return {
        error: encodedError ?? { code: 'invalid-argument', message: `${command.call}: malformed` },
      }
    }
  }

  /** Executes a numbered command unless its client's session already has the reply. */
  function executeOnce(index: number, command: Command): string {
    const { number } = command
    if (number === undefined) return encodeReply(respond(index, command))
    const admission = state.sessions.admit(number, state.timeMs)
    switch (admission.kind) {
      case 'repeated':
        return admission.answer
      case 'over':
        return encodeReply({ refused: 'session-over' })
      case 'forgotten':
        return encodeReply({ refused: 'forgotten' })
      case 'full':
        return encodeReply({ refused: 'too-many-open' })
      case 'new': {
        const encoded = encodeReply(respond(index, command))
        state.sessions.finish(number, encoded)
        return encoded
      }
    }
  }

  function applyCommand(index: number, bytes: Uint8Array): string {
    const command = decodeCommand(bytes)
    if (command === undefined) {
      return encodeReply({ error: { code: 'invalid-argument', message: 'not a command' } })
    }
    const { call, stamp, with: values } = command
    if (call === 'clock.lead') {
      const [leadership] = values
      return encodeReply(
        isLeadership(leadership)
          ? applyLeadership(state, leadership)
          : { error: { code: 'invalid-argument', message: `${call}: malformed` } },
      )
    }
    if (stamp === undefined || stamp.term !== state.clockTerm) {
      return encodeReply({ refused: 'stale-stamp' })
    }
    advance(stamp.nowMs)
    return executeOnce(index, command)
  }

  function notify(): void {
    const changed = [...topics]
    topics.clear()
    for (const topic of changed) subscribers.notify(topic)
    const pending = wakes
    wakes = []
    for (const { channel, attempt } of pending) listeners.get(channel)?.wake(attempt)
    observers.notify()
  }

  function beginRestore(): MachineRestore {
    const install = beginInstall(state, createKeyspace)
    return {
      add: install.add,
      finish() {
        install.finish()
        expiries.clear()
        sizes.clear()
        for (const [namespace] of state.keyspaces.from('')) reindex(namespace)
        topics.clear()
        wakes = []
        subscribers.notifyAll()
        for (const listener of [...listeners.values()]) listener.missed()
        notify()
      },
    }
  }

  return {
    state,
    subscribers,
    apply(index, bytes) {
      const encoded = applyCommand(index, bytes)
      notify()
      return encoder.encode(encoded)
    },
    snapshot: () => snapshotChunks(state),
    usage: () => sizes.usage(state),
    sizeBytes() {
      const { records, other } = sizes.usage(state)
      return records + other + (state.restoring?.sizeBytes() ?? 0)
    },
    texts: () => snapshotTexts(state),
    beginRestore,
    restore(pieces) {
      const restore = beginRestore()
      for (const piece of pieces) restore.add(piece)
      restore.finish()
    },
    listen(namespace, channel, listener) {
      const key = `${namespace} ${channel}`
      listeners.set(key, listener)
      return () => {
        if (listeners.get(key) === listener) listeners.delete(key)
      }
    },
    keyspace: (namespace) => state.keyspaces.get(namespace) ?? createKeyspace(namespace),
    onTurnMissed(listener) {
      turnMissed = listener
    },
    nextExpiryMs: () => expiries.firstMs(),
    observe: observers.add,
  }
}

/** Keeps the totals of all keyspaces, so that no write has to visit them. */
function keyspaceSizes() {
  const counted = new Map<string, Usage>()
  let records = 0
  let other = 0
  return {
    update(namespace: string, space: Keyspace): void {
      const before = counted.get(namespace)
      const ofRecords = overheadBytes.keyspace + space.records.sizeBytes()
      const now = { records: ofRecords, other: space.sizeBytes() - ofRecords }
      records += now.records - (before?.records ?? 0)
      other += now.other - (before?.other ?? 0)
      counted.set(namespace, now)
    },
    clear(): void {
      counted.clear()
      records = 0
      other = 0
    },
    usage: ({ sessions }: MachineState): Usage => ({
      records,
      other: other + sessions.size * overheadBytes.clientSession + sessions.resultBytes,
    }),
  }
}

/** The argument of `clock.lead`, which describes the new leader. */
export interface Leadership {
  readonly term: number
  readonly id: string
  /** Where clients reach it. */
  readonly door: string
  /** Only the first leader's value is kept. */
  readonly clusterId: string
  readonly wallMs: number
}

function applyLeadership(
  state: MachineState,
  { term, id, door: endpoint, clusterId, wallMs }: Leadership,
): CommandReply {
  if (term > state.clockTerm) state.clockTerm = term
  state.wallOffsetMs = Math.max(state.wallOffsetMs, wallMs - state.timeMs)
  if (state.clusterId === '') state.clusterId = clusterId
  if (state.doors.has(id) || state.doors.size < endpointsMax) state.doors.set(id, endpoint)
  return { answer: { clockTerm: state.clockTerm, timeMs: state.timeMs } }
}

function isLeadership(value: unknown): value is Leadership {
  const { term, id, door: endpoint, clusterId, wallMs } = (value ?? {}) as Partial<Leadership>
  const isNumbered = Number.isSafeInteger(term) && Number.isSafeInteger(wallMs)
  return isNumbered && [id, endpoint, clusterId].every((text) => typeof text === 'string')
}

function getOwn<Value>(table: Readonly<Record<string, Value>>, name: string): Value | undefined {
  return Object.hasOwn(table, name) ? table[name] : undefined
}

/**
 * Replaces the state with a snapshot, which is loaded beside it and put in place at the end.
 * Both steps throw `CorruptDataError` or `FormatTooNewError`, and leave the state as it was.
 */
function beginInstall(state: MachineState, createKeyspace: KeyspaceFactory): MachineRestore {
  const decoder = new TextDecoder('utf-8', { fatal: true })
  const clients: SessionPicture<string>[] = []
  let restoring: PendingRestore | undefined
  const loader = snapshotLoader(createKeyspace, {
    client: (session) => void clients.push(session),
    restoring(id) {
      restoring = pendingRestore(id, createKeyspace)
    },
    restoringText: (text) => restoring?.add(text),
  })
  return {
    add: (piece) => loader.add(decoder.decode(piece, { stream: true })),
    finish() {
      loader.add(decoder.decode())
      const machine = loader.end()
      state.clusterId = machine.clusterId
      state.timeMs = machine.timeMs
      state.wallOffsetMs = machine.wallOffsetMs
      state.lastNumber = machine.lastNumber
      state.clockTerm = machine.clockTerm
      state.restoring = restoring
      state.doors.clear()
      for (const [id, address] of machine.doors) state.doors.set(id, address)
      state.sessions.restore(clients)
      state.keyspaces.clear()
      for (const [name, space] of loader.loaded.keyspaces) state.keyspaces.set(name, space)
      if (state.keyspaces.size > 0) restoring?.abandon()
    },
  }
}
