/**
 * Restores a backup into a new cluster. Each chunk is committed as a command, and a final command installs the state on all
 * members.
 *
 * The old cluster may have issued tokens, incarnations and versions after the backup, so the counter jumps far ahead to keep
 * fencing safe. The clock continues from the later of the two times. Client sessions are not restored.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { clientSessions } from '../../../protocols/sessions/sessions.ts'
import type { Keyspace } from './keyspace.ts'
import { orderedMap } from './ordered-map.ts'
import { loadTexts } from './snapshot.ts'
import type { MachineState, PendingRestore } from './state.ts'

/** More than a cluster gives out between a backup and its loss. */
export const counterJump: bigint = 2n ** 40n

type KeyspaceFactory = (namespace: string) => Keyspace
type RestoreCall = (
  state: MachineState,
  createKeyspace: KeyspaceFactory,
  ...values: never[]
) => unknown

export const restoreCalls: Readonly<Record<string, RestoreCall>> = {
  'restore.begin': (state, _, id: string) => {
    requireEmpty(state)
    state.restoring = { id, texts: [] }
  },
  'restore.piece': (state, _, id: string, at: number, text: string) => {
    const { texts } = requireRestore(state, id)
    if (at !== texts.length) throw new InvalidArgumentError(`piece ${at} after ${texts.length}`)
    state.restoring = { id, texts: [...texts, text] }
  },
  'restore.end': (state, createKeyspace, id: string) => {
    requireEmpty(state)
    const { texts } = requireRestore(state, id)
    const restored = emptyState()
    loadTexts(restored, texts, createKeyspace)
    state.restoring = undefined
    state.timeMs = Math.max(state.timeMs, restored.timeMs)
    const last = restored.lastNumber > state.lastNumber ? restored.lastNumber : state.lastNumber
    state.lastNumber = last + counterJump
    for (const [name, space] of restored.keyspaces.from('')) state.keyspaces.set(name, space)
    return restored.keyspaces.size
  },
}

function requireEmpty({ keyspaces }: MachineState): void {
  if (keyspaces.size === 0) return
  throw new InvalidArgumentError('only a cluster in which nothing was written takes a backup')
}

function requireRestore({ restoring }: MachineState, id: string): PendingRestore {
  if (restoring?.id === id) return restoring
  throw new InvalidArgumentError('this restore was not begun, or another one was')
}

function emptyState(): MachineState {
  return {
    clusterId: '',
    timeMs: 0,
    wallOffsetMs: 0,
    lastNumber: 0n,
    clockTerm: 0,
    doors: new Map(),
    sessions: clientSessions({ sessionsMax: 0, ttlMs: 0, idleMinMs: 0, openMax: 0 }),
    keyspaces: orderedMap(),
    restoring: undefined,
  }
}
