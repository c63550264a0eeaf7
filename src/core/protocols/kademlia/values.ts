/**
 * The values that one member keeps, and its replies to requests. The newest version of a key wins.
 */

import type { State, StoredValue } from './state.ts'
import type { Copy, Reply, Request, Version } from './types.ts'

/** Any version is newer than none. */
export function isNewer(version: Version | undefined, other: Version | undefined): boolean {
  if (version === undefined || other === undefined) return version !== undefined
  return version[0] === other[0] ? version[1] > other[1] : version[0] > other[0]
}

export function dropValue(state: State, key: string): void {
  state.characters -= state.values.get(key)?.value.length ?? 0
  state.values.delete(key)
}

/** Drops the value if it has expired. */
export function liveValue(state: State, key: string): StoredValue | undefined {
  const stored = state.values.get(key)
  if (stored === undefined || stored.expiresAtMs > state.nowMs) return stored
  dropValue(state, key)
  return undefined
}

/** @returns the version that is here now, or `undefined` as a refusal. */
function store(state: State, key: string, { value, version, retainMs }: Copy): Version | undefined {
  const { settings, values } = state
  const old = liveValue(state, key)
  if (old !== undefined && !isNewer(version, old.version)) {
    // The sender relies on this copy now. A new object keeps a repair in flight from dropping it.
    values.set(key, { ...old, surplusSinceMs: undefined })
    return old.version
  }
  const characters = state.characters + value.length - (old?.value.length ?? 0)
  if (characters > settings.charactersMax || (!old && values.size >= settings.valuesMax)) {
    state.events.push({ type: 'storeRefused', key })
    return undefined
  }
  const target = settings.hash(key)
  // The sender has missed a closer member, or could not reach it.
  if (!state.table.isAmongClosest(state.self, target, settings.copies)) state.toRepairLater.add(key)
  state.characters = characters
  const expiresAtMs = state.nowMs + retainMs
  values.set(key, {
    target,
    value,
    version,
    expiresAtMs,
    surplusSinceMs: undefined,
  })
  return version
}

export function replyTo(state: State, request: Request): Reply {
  const { settings, table } = state
  if (request.type === 'ping') return { type: 'reply' }
  if (request.type === 'store') {
    if (state.phase === 'leaving') return { type: 'reply', isLeaving: true }
    return { type: 'reply', version: store(state, request.key, request.copy) }
  }
  const target = request.type === 'find-node' ? request.target : settings.hash(request.key)
  const contacts = table.closest(target, settings.bucketSize).map(({ address }) => address)
  const stored = request.type === 'find-node' ? undefined : liveValue(state, request.key)
  const value = request.type === 'find-value' ? stored?.value : undefined
  return { type: 'reply', contacts, version: stored?.version, value }
}
