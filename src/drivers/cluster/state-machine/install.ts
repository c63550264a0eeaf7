/**
 * Replaces the state with a snapshot, which is loaded beside it and put in place at the end.
 */
import type { MachineRestore } from '../../../core/protocols/hosts/raft/types.ts'
import type { SessionPicture } from '../../../core/protocols/sessions/sessions.ts'
import { pendingRestore } from './restore.ts'
import { type KeyspaceFactory, snapshotLoader } from './snapshot-loader.ts'
import type { MachineState, PendingRestore } from './state.ts'

/** Both steps throw `CorruptDataError` or `FormatTooNewError`, and leave the state as it was. */
export function beginInstall(state: MachineState, createKeyspace: KeyspaceFactory): MachineRestore {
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
