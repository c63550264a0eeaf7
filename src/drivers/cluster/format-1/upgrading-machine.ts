/**
 * Lets a cluster continue on the Raft log of release 0.1. The members' logs can end at different entries, so they cannot be
 * converted one by one. Instead each member replays the old commands, and converts its state at the first command of today's
 * format: the same log index on all of them.
 */

import type { MachineRestore, ReplicatedMachine } from '../../../core/protocols/hosts/raft/types.ts'
import { decodeChunks, encodeChunks } from '../state-machine/snapshot.ts'
import type { ClusterMachine } from '../state-machine/state-machine.ts'
import { convertedSnapshot } from './convert.ts'
import { firstLine, loadText, snapshotTexts } from './snapshot.ts'
import { emptyState, replay, type State } from './state.ts'

const encoder = new TextEncoder()
const oldCommand = encoder.encode('{"v":1,')
const oldSnapshot = encoder.encode(firstLine)
const emptyResult = new Uint8Array()

export interface UpgradingMachine extends ReplicatedMachine {
  /** Converts a state of 0.1 now, without waiting for a command of today's format. */
  convert(): void
}

/** Every member needs it: one that joins with an empty folder may be sent the old log or an old snapshot. */
export function upgradingMachine(machine: ClusterMachine): UpgradingMachine {
  let old: State | undefined

  function beginRestore(): MachineRestore {
    const current = machine.beginRestore()
    const oldPieces: Uint8Array[] = []
    let isOld: boolean | undefined
    return {
      add(piece) {
        isOld ??= startsWith(piece, oldSnapshot)
        if (isOld) oldPieces.push(piece)
        else current.add(piece)
      },
      finish() {
        old = isOld ? emptyState() : undefined
        if (old === undefined) current.finish()
        else loadText(old, decodeChunks(oldPieces))
      },
    }
  }

  function convert(): void {
    if (old !== undefined) machine.restore([...encodeChunks(convertedSnapshot(old))])
    old = undefined
  }

  return {
    convert,
    apply(index, command) {
      if (machine.state.clusterId === '' && startsWith(command, oldCommand)) {
        old ??= emptyState()
        replay(old, index, command)
        return emptyResult
      }
      convert()
      return machine.apply(index, command)
    },
    snapshot: () => (old === undefined ? machine.snapshot() : encodeChunks(snapshotTexts(old))),
    beginRestore,
    restore(pieces) {
      const restore = beginRestore()
      for (const piece of pieces) restore.add(piece)
      restore.finish()
    },
  }
}

function startsWith(bytes: Uint8Array | undefined, start: Uint8Array): boolean {
  return start.every((byte, index) => bytes?.[index] === byte)
}
