/**
 * Replays the commands of release 0.1. Their answers went to clients that have stopped, so none is computed.
 */

import { requireText } from '../../../core/options/arguments.ts'
import { clientSessions } from '../../../core/protocols/sessions/sessions.ts'
import { parseMarkedJson } from '../connection/marked-json.ts'
import type { Command } from '../state-machine/command.ts'
import { orderedMap } from '../state-machine/ordered-map.ts'
import type { State } from './contract.ts'
import { keyspace, writeCalls } from './keyspace.ts'
import { loadText } from './snapshot.ts'

export type { State } from './contract.ts'

const sessionLimits = { sessionsMax: 10_000, ttlMs: 600_000, idleMinMs: 120_000, openMax: 1_024 }
const namespacesMax = 1_000
const endpointsMax = 1_000
const counterJump = 2n ** 40n
const decoder = new TextDecoder()

export function emptyState(): State {
  return {
    clusterId: '',
    timeMs: 0,
    clockTerm: 0,
    doors: new Map(),
    sessions: clientSessions(sessionLimits),
    keyspaces: orderedMap(),
    restoring: undefined,
  }
}

export function replay(state: State, index: number, bytes: Uint8Array): void {
  const command = parseMarkedJson(decoder.decode(bytes)) as Command
  const { call, stamp, number } = command
  if (call === 'clock.lead') {
    const [term, id, endpoint, clusterId] = command.with
    state.clockTerm = Math.max(state.clockTerm, Number(term))
    state.clusterId ||= String(clusterId)
    const hasCapacity = state.doors.has(String(id)) || state.doors.size < endpointsMax
    if (hasCapacity) state.doors.set(String(id), String(endpoint))
    return
  }
  if (stamp?.term !== state.clockTerm) return
  state.timeMs = Math.max(state.timeMs, stamp.nowMs)
  state.sessions.expire(state.timeMs)
  if (number !== undefined && state.sessions.admit(number, state.timeMs).kind !== 'new') return
  try {
    execute(state, index, command)
  } catch {
    // 0.1 refused this command in the same way, and told its client.
  }
  if (number !== undefined) state.sessions.finish(number, '')
}

function execute(state: State, index: number, command: Command): void {
  const { call, with: values, in: namespace = '' } = command
  const { keyspaces, timeMs } = state
  if (call === 'sessions.open') {
    state.sessions.open(`${state.clusterId.slice(0, 8)}-${index.toString(36)}`, timeMs)
  } else if (call.startsWith('restore.')) restore(state, call, values)
  else if (Object.hasOwn(writeCalls, call)) {
    requireText('namespace', namespace, 100)
    const known = keyspaces.get(namespace)
    if (known === undefined && keyspaces.size >= namespacesMax) return
    const space = known ?? keyspace()
    keyspaces.set(namespace, space)
    space.leases.expire(timeMs)
    space.records.expire(timeMs)
    writeCalls[call]?.(space, timeMs, ...(values as never[]))
  }
}

function restore(state: State, call: string, [id, at, text]: readonly unknown[]): void {
  const { restoring, keyspaces } = state
  if (call === 'restore.begin') {
    if (keyspaces.size === 0) state.restoring = { id: String(id), texts: [] }
    return
  }
  if (restoring === undefined || restoring.id !== id) return
  if (call === 'restore.piece' && at === restoring.texts.length) {
    state.restoring = { id: restoring.id, texts: [...restoring.texts, String(text)] }
  } else if (call === 'restore.end' && keyspaces.size === 0) {
    const restored = emptyState()
    loadText(restored, restoring.texts)
    state.restoring = undefined
    state.timeMs = Math.max(state.timeMs, restored.timeMs)
    for (const [name, space] of restored.keyspaces.from('')) {
      space.writes += counterJump
      keyspaces.set(name, space)
    }
  }
}
